// SPDX-License-Identifier: Apache-2.0
// Requests to drmq-gateway, over connections that are kept open.
import { X509Certificate } from "node:crypto";
import { readFileSync, statSync } from "node:fs";
import http from "node:http";
import https from "node:https";
import net from "node:net";
import { resolve as resolvePath } from "node:path";
import { setTimeout as sleep } from "node:timers/promises";
import { connect, type ConnectionOptions, type TLSSocket } from "node:tls";
import { GatewayError, isRetriable } from "./errors.js";
import { withoutSecrets } from "./values.js";

// The gateway gives up on the brokers after 10 s, and closes a connection that is idle for 75 s.
export const RESPONSE_MS = 15_000;
export const POLL_MS = 20_000;
export const REQUEST_BYTES = 1 << 20;
const IDLE_MS = 30_000;
const CONNECT_MS = 3000; // if there is another gateway to try
const PROBE_MS = 3000; // likewise: how often a waiting request checks that the gateway's machine is still there
const RENEWAL_MS = 60_000; // how long a token file may be late with its next token
// A gateway that is too old for this library is recognized by these errors, because responses carry no version.
const LACKS = /^(There is no route for |Unknown field ")/;

/** `url` can be a list with commas, and `ca` is the name of a file. */
export type Address = { url: string; token?: string; tokenFile?: string; ca?: string };

export interface Call {
  method: string;
  path: string;
  body?: string;
  headers?: Record<string, string>;
  timeout?: number;
  /** Ends a long poll. Only the sending side is closed, so that a response that is on its way still arrives. */
  signal?: AbortSignal;
}

/** The errors of requests that were retried. An earlier attempt of such a request may have taken effect. */
export const repeated = new WeakSet<GatewayError>();

/** Returns early if `signal` is aborted. */
export async function backoff(failures: number, signal?: AbortSignal): Promise<void> {
  await sleep(Math.min(2000, 25 * 2 ** failures) * (0.5 + Math.random() / 2), undefined, { signal }).catch(() => {});
}

/** A token, or a file that is read for each request. */
class Login {
  #token: string;

  constructor(
    token: string | undefined,
    readonly file: string | undefined,
  ) {
    this.#token = token ? token.trim() : "";
    if (token && !/^[!-~]+$/.test(this.#token)) {
      throw new TypeError("The token contains blanks or characters that are not ASCII");
    }
  }

  /** While the file is missing or empty, the last token stays in use. */
  token(): string {
    if (!this.file) return this.#token;
    try {
      if (!statSync(this.file).isFile()) throw new Error("it is not a regular file");
      const token = readFileSync(this.file, "utf8").split("\n")[0].trim();
      if (!/^[!-~]+$/.test(token)) throw new Error("its first line is not a token");
      this.#token = token;
    } catch (error) {
      if (!this.#token) {
        throw Object.assign(
          new GatewayError(withoutSecrets(`Cannot read the token from ${this.file}: ${(error as Error).message}`)),
          { retriable: false },
        );
      }
    }
    return this.#token;
  }

  /** Whether the file has another token, or the rejected one has only just expired. */
  mayBeRenewed(rejected: string): boolean {
    if (!this.file || this.token() !== rejected) return Boolean(this.file);
    try {
      return (
        Math.abs(Date.now() - JSON.parse(Buffer.from(rejected.split(".")[1], "base64url").toString()).exp * 1000) <
        RENEWAL_MS
      );
    } catch {
      return false;
    }
  }
}

/** Reads the CA file for each new connection. While it is missing or invalid, the last CAs stay in use. */
function trustingAgent(options: https.AgentOptions, caFile: string): https.Agent {
  let ca = readFileSync(caFile);
  const createConnection = (target: ConnectionOptions) => {
    try {
      const next = readFileSync(caFile);
      new X509Certificate(next); // throws if the file has no certificate
      if (next.lastIndexOf("-----END") > next.lastIndexOf("-----BEGIN")) ca = next;
    } catch {
      // The file may be in the middle of being replaced.
    }
    return connect({ ...target, ca });
  };
  return Object.assign(new https.Agent(options), { createConnection });
}

/**
 * Whether the machine at the other end of a socket no longer reacts to a new connection. Node has no option to limit
 * how long TCP retransmits. The time is counted in steps, so that a blocked event loop does not use it up.
 */
function hasVanished({ remoteAddress: host, remotePort: port }: net.Socket): Promise<boolean> {
  return new Promise((resolve) => {
    if (!port) return resolve(false);
    const probe = net.connect({ host, port }).unref();
    let steps = CONNECT_MS / 500;
    const timer = setInterval(() => --steps || end(true), 500).unref();
    const end = (result: boolean) => {
      clearInterval(timer);
      probe.destroy();
      resolve(result);
    };
    probe
      .on("connect", () => end(false))
      .on("error", (error: NodeJS.ErrnoException) => end(error.code === "EHOSTUNREACH"));
  });
}

function parseUrl(text: string): URL {
  try {
    if (/^https?:\/\/[^/@]+(\/|$)/.test(text)) return new URL(text);
  } catch {
    // The error of URL is not passed on, because it quotes the text, which may contain a password.
  }
  throw new TypeError("The URL must look like http://127.0.0.1:8080; pass a login as a token");
}

/** One gateway. */
class Endpoint {
  readonly #url: URL;
  readonly #name: string; // for errors, without the parts in which a user may have put a login
  readonly #transport: typeof http | typeof https;
  readonly #agent: http.Agent;
  #probe?: Promise<boolean>; // shared by the requests that wait

  /** Requests beyond `maxSockets` wait for a connection. */
  constructor(
    url: string,
    maxSockets: number,
    caFile: string | undefined,
    readonly hasOthers: boolean,
  ) {
    this.#url = parseUrl(url);
    this.#name = withoutSecrets(this.#url.origin + this.#url.pathname);
    this.#transport = this.#url.protocol === "https:" ? https : http;
    const options = { keepAlive: true, timeout: IDLE_MS, maxSockets };
    this.#agent =
      caFile && this.#transport === https
        ? trustingAgent(options, resolvePath(caFile))
        : new this.#transport.Agent(options);
  }

  #watch(request: http.ClientRequest, socket: net.Socket): void {
    const check = async () => {
      this.#probe ??= hasVanished(socket).finally(() => setTimeout(() => (this.#probe = undefined), 1000).unref());
      if ((await this.#probe) && request.socket === socket && !request.destroyed) {
        request.destroy(new Error("its machine is unreachable"));
      }
    };
    const timer = setInterval(check, PROBE_MS).unref();
    request.once("close", () => clearInterval(timer));
  }

  #exchange({ method, path, body, headers: extra, timeout = RESPONSE_MS, signal }: Call): Promise<[number, string]> {
    return new Promise((resolve, reject) => {
      const fail = (error: Error) => {
        if ((request.socket as TLSSocket | null)?.authorizationError) {
          reject(
            Object.assign(new GatewayError(`Cannot trust ${this.#name}: ${error.message}. Check the URL and DRMQ_CA`), {
              retriable: false,
            }),
          );
        } else reject(new GatewayError(`No response from ${this.#name}: ${error.message || error}`));
      };
      const headers = { "Content-Type": "application/json", ...extra };
      const options = {
        method,
        path: this.#url.pathname.replace(/\/+$/, "") + path,
        headers,
        timeout,
        agent: this.#agent,
      };
      const request = this.#transport.request(this.#url, options, (response) => {
        let text = "";
        signal?.removeEventListener("abort", end);
        response.setEncoding("utf8").on("data", (chunk: string) => (text += chunk));
        response.on("error", fail).on("end", () => resolve([response.statusCode ?? 0, text]));
      });
      const end = () => {
        request.shouldKeepAlive = false;
        if (request.socket && !request.socket.connecting) request.socket.end();
        else request.destroy(new Error("aborted"));
      };
      request.on("socket", (socket) => {
        if (this.hasOthers) this.#watch(request, socket);
        if (!socket.connecting || !this.hasOthers) return;
        const timer = setTimeout(() => request.destroy(new Error("timed out")), CONNECT_MS);
        socket
          .once(this.#transport === https ? "secureConnect" : "connect", () => clearTimeout(timer))
          .once("close", () => clearTimeout(timer));
      });
      signal?.addEventListener("abort", end);
      request.on("close", () => signal?.removeEventListener("abort", end));
      request
        .on("timeout", () => request.destroy(new Error("timed out")))
        .on("error", fail)
        .end(body);
    });
  }

  async once<T>(call: Call): Promise<T> {
    const [status, text] = await this.#exchange(call);
    let reply: Record<string, unknown>;
    try {
      reply = JSON.parse(text || "{}") ?? {};
    } catch {
      throw new GatewayError(`The response from ${this.#name} has status ${status} and is not JSON`, status);
    }
    if (status >= 300 && LACKS.test(String(reply.detail))) {
      // The status becomes 501, because a caller would take a 404 to mean that the job does not exist.
      throw new GatewayError(
        `This library needs DRMQ 0.10.0 or later at ${this.#name}. ` +
          `Upgrade the gateway, or check the URL. ${reply.detail}`,
        501,
        reply,
      );
    }
    if (status >= 300) {
      throw new GatewayError(String(reply.detail ?? `Status ${status} from ${this.#name}`), status, reply);
    }
    return reply as T;
  }
}

/** The gateways of a list of URLs. Requests go to one of them until it fails, and then to the next. */
export class Gateway {
  readonly #endpoints: Endpoint[];
  readonly #login: Login;
  #current = 0;

  constructor({ url: urls, token, tokenFile, ca }: Address, maxSockets: number) {
    const list = urls.split(/\s*,\s*(?=https?:\/\/)/);
    this.#endpoints = list.map((url) => new Endpoint(url, maxSockets, ca, list.length > 1));
    this.#login = new Login(token, tokenFile);
  }

  async once<T>(call: Call): Promise<T> {
    const current = this.#current;
    const token = this.#login.token();
    try {
      return await this.#endpoints[current].once<T>(
        token ? { ...call, headers: { ...call.headers, Authorization: `Bearer ${token}` } } : call,
      );
    } catch (error) {
      if (error instanceof GatewayError && error.status === 401) {
        Object.assign(error, { retriable: this.#login.mayBeRenewed(token) });
      }
      const hasFailed = error instanceof GatewayError && (!error.status || error.status >= 500);
      if (hasFailed && !call.signal?.aborted && this.#current === current) {
        this.#current = (current + 1) % this.#endpoints.length;
      }
      throw error;
    }
  }

  /** Repeats an idempotent request for `ms`. */
  async retry<T>(call: Call, ms: number): Promise<T> {
    const deadline = performance.now() + ms;
    for (let failures = 0; ; failures++) {
      try {
        return await this.once<T>({ ...call, timeout: Math.min(RESPONSE_MS, ms + 5000) });
      } catch (error) {
        if (failures > 0 && error instanceof GatewayError) repeated.add(error);
        if (!isRetriable(error) || performance.now() >= deadline) throw error;
      }
      await backoff(failures);
    }
  }
}
