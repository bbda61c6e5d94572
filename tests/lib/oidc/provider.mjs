// SPDX-License-Identifier: Apache-2.0
// provider.mjs DIRECTORY: an OpenID Connect provider on loopback. ../oidc.bash starts it, and describes it.
import { createPrivateKey, generateKeyPairSync, randomUUID } from "node:crypto";
import { appendFileSync, existsSync, readFileSync, renameSync, writeFileSync } from "node:fs";
import http from "node:http";
import https from "node:https";
import { createRequire } from "node:module";
import { json, text } from "node:stream/consumers";

const require = createRequire(new URL("../../../build/oidc-provider/", import.meta.url));
const { default: Provider } = await import(require.resolve("oidc-provider"));
const { default: MemoryAdapter } = await import(require.resolve("oidc-provider/lib/adapters/memory_adapter.js"));
const { SignJWT, importJWK } = require("jose");

const directory = process.argv[2];
const file = `${directory}/settings.json`;
const RESOURCE = "urn:drmq";
const KEY_TYPES = { RS256: ["rsa", { modulusLength: 2048 }], PS256: ["rsa", { modulusLength: 2048 }], ES256: ["ec", { namedCurve: "P-256" }], EdDSA: ["ed25519"] };

// Node 20 can hang if it collects garbage while it exports a generated key object, so the key is copied as PEM.
function newKey(alg) {
  const [type, options] = KEY_TYPES[alg];
  const { privateKey } = generateKeyPairSync(type, { ...options, privateKeyEncoding: { type: "pkcs8", format: "pem" } });
  return { ...createPrivateKey(privateKey).export({ format: "jwk" }), alg, kid: randomUUID(), use: "sig" };
}

// The settings survive a restart, so the provider comes back with the same address and keys.
const settings = existsSync(file)
  ? JSON.parse(readFileSync(file, "utf8"))
  : { port: 0, lifetime: 600, audience: "drmq", users: {}, redirects: [], refresh: true, dashboard_secret: null, keys: [newKey("RS256")] };
const { OIDC_CERT, OIDC_KEY } = process.env;
const server = OIDC_CERT ? https.createServer({ cert: readFileSync(OIDC_CERT), key: readFileSync(OIDC_KEY) }) : http.createServer();
await new Promise((resolve) => server.listen(settings.port, "127.0.0.1", resolve));
settings.port = server.address().port;
const issuer = `${OIDC_CERT ? "https" : "http"}://127.0.0.1:${settings.port}`;
const claimsOf = (name) => ({ preferred_username: name, email: `${name}@example.com`, ...settings.users[name] });
let provider, serve;

function configure() {
  const [{ alg }] = settings.keys;
  const services = Object.keys(settings.users).map((name) => ({
    client_id: name, client_secret: `secret-of-${name}`, grant_types: ["client_credentials"], response_types: [], redirect_uris: [],
  }));
  const dashboard = {
    client_id: "dashboard", grant_types: ["authorization_code", "refresh_token"], redirect_uris: settings.redirects,
    post_logout_redirect_uris: settings.redirects,
    ...(settings.dashboard_secret ? { client_secret: settings.dashboard_secret } : { token_endpoint_auth_method: "none" }),
  };

  provider = new Provider(issuer, {
    // Each provider would otherwise have a store of its own, and a change of the settings would end all sessions.
    adapter: (model) => new MemoryAdapter(model),
    clients: [...services, dashboard],
    clientDefaults: { id_token_signed_response_alg: alg },
    jwks: { keys: settings.keys },
    cookies: { keys: ["test"] },
    claims: { openid: ["sub", "cognito:groups"], profile: ["preferred_username", "groups", "oid"], email: ["email"] },
    conformIdTokenClaims: false,
    pkce: { required: () => true },
    ttl: { AccessToken: settings.lifetime, ClientCredentials: settings.lifetime, IdToken: settings.lifetime, RefreshToken: 3600, Grant: 3600, Session: 3600, Interaction: 600 },
    findAccount: (_, name) => settings.users[name] && { accountId: name, claims: () => ({ sub: name, ...claimsOf(name) }) },
    extraTokenClaims: (_, token) => claimsOf(token.accountId ?? token.clientId),
    issueRefreshToken: () => settings.refresh,
    // The default pages load a font from the internet.
    renderError: (context, error) => void (context.body = error),
    features: {
      devInteractions: { enabled: false },
      rpInitiatedLogout: { enabled: false },
      clientCredentials: { enabled: true },
      revocation: { enabled: true },
      resourceIndicators: {
        // Auth0 issues an opaque access token unless the login names an audience.
        defaultResource: ({ query }) => (settings.needs_audience && query.response_type && query.audience !== settings.audience ? undefined : RESOURCE),
        useGrantedResource: () => true,
        getResourceServerInfo: () => ({ scope: "drmq", audience: settings.audience, accessTokenFormat: "jwt", jwt: { sign: { alg } } }),
      },
    },
  });
  // Okta rejects a request that names its client both in the header and in the body.
  provider.use(async (context, next) => {
    await next();
    if (context.get("authorization") && context.oidc?.body?.client_id) Object.assign(context, { status: 401, body: { error: "invalid_request" } });
  });
  provider.on("server_error", (_, error) => console.error(error));
  provider.on("grant.error", (_, error) => console.error(error.message, error.error_detail));
  serve = provider.callback();
  writeFileSync(file, JSON.stringify(settings));
}

async function interact(request, response) {
  const { params } = await provider.interactionDetails(request, response);
  if (request.method === "GET") {
    response.setHeader("Content-Type", "text/html");
    return response.end('<link rel=icon href=data:,><form method=post><label>Name <input name=name></label><button>Continue</button></form>');
  }
  const accountId = new URLSearchParams(await text(request)).get("name");
  if (!settings.users[accountId]) return provider.interactionFinished(request, response, { error: "access_denied", error_description: "Unknown person" });
  const grant = new provider.Grant({ accountId, clientId: params.client_id });
  grant.addOIDCScope(params.scope);
  grant.addResourceScope(RESOURCE, "drmq");
  return provider.interactionFinished(request, response, { login: { accountId }, consent: { grantId: await grant.save() } });
}

const controls = {
  set({ users, ...others }) {
    Object.assign(settings, others, { users: { ...settings.users, ...users } });
    configure();
  },
  rotate: ({ alg }) => controls.set({ keys: [newKey(alg), ...settings.keys] }),
  retire: () => controls.set({ keys: settings.keys.slice(0, 1) }),
  async sign({ claims, header }) {
    const [key] = settings.keys;
    const now = Math.floor(Date.now() / 1000);
    const all = Object.entries({ iss: issuer, aud: settings.audience, iat: now, exp: now + settings.lifetime, ...claims });
    return new SignJWT(Object.fromEntries(all.filter(([, value]) => value !== null)))
      .setProtectedHeader({ alg: key.alg, kid: key.kid, ...header })
      .sign(await importJWK(key));
  },
};

configure();
server.on("request", async (request, response) => {
  const [, area, name] = request.url.split("/");
  try {
    if (area === "test") return response.end(await controls[name](await json(request)));
    appendFileSync(`${directory}/requests`, `${request.method} ${request.url.split("?")[0]}\n`);
    await (area === "interaction" ? interact : serve)(request, response);
  } catch (error) {
    response.writeHead(500).end(String(error));
  }
});
writeFileSync(`${directory}/issuer.new`, issuer);
renameSync(`${directory}/issuer.new`, `${directory}/issuer`);
