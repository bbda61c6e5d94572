// SPDX-License-Identifier: Apache-2.0
// Recognizes handlers that return before their work is done, so that their jobs do not count as successes.
//
// A generator function does not run its body when it is called. A handler in the style of Bull, (job, done) => {},
// reports its end through a callback, which this library does not pass. The number of parameters does not identify such
// a handler, because a parameter may be unused or optional, so its source is examined. A minifier reuses names in inner
// functions, so a name that the handler declares again does not count.
import { types } from "node:util";
import { PermanentFailure } from "../base/errors.js";

type AnyHandler = (...args: never[]) => unknown;
/**
 * A reason why a handler would return before its work is done. It applies if the handler is called with at most `count`
 * arguments. If `isCertain` is false, it does not apply to a call that returns a promise.
 */
type Flaw = { text: string; count: number; isCertain: boolean };

const GENERATOR = "The handler is a generator function, whose body would never run. Use a plain or an async function";
const COMMENTS_AND_STRINGS = /\/\/.*|\/\*[^]*?\*\/|"(?:\\.|[^"\\\n])*"|'(?:\\.|[^'\\\n])*'|`(?:\\.|[^`\\])*`/g;

const kindOf = (handler: AnyHandler) => Object.prototype.toString.call(handler);

/** Returns the index of the first of the characters `ends` that is outside of any brackets opened after `start`. */
function endOf(source: string, start: number, ends: string): number {
  let i = start;
  for (let depth = 0; i < source.length && (depth > 0 || !ends.includes(source[i])); i++) {
    depth += Number("([{".includes(source[i])) - Number(")]}".includes(source[i]));
  }
  return i;
}

/** Removes the expressions that an async function waits for. */
function withoutAwaited(body: string): string {
  for (let at; (at = body.search(/\b(await|return)\b/)) >= 0;) {
    body = body.slice(0, at) + body.slice(endOf(body, at, ";)]}"));
  }
  return body;
}

function callbackFlaw(handler: AnyHandler): Flaw | undefined {
  if (handler.length === 0) return undefined;
  const source = Function.prototype.toString.call(handler).replace(COMMENTS_AND_STRINGS, "0");
  const open = /^[\w$\s#]*\(/.exec(source)?.[0].length;
  const close = open ? endOf(source, open, ")") : source.indexOf("=>") - 1;
  const last = /(?:^|[,\s])([\w$]+)[\s,]*$/.exec(source.slice(open ?? 0, open ? close : close + 1))?.[1];
  if (!last || /=/.test(source.slice(open ?? 0, close))) return undefined;
  const name = `(?<![\\w$.])${last.replaceAll("$", "\\$")}`;
  const isAsync = kindOf(handler) === "[object AsyncFunction]";
  const whole = source.slice(close + 1).replace(/^\s*(=>)?\s*/, "");
  const has = (pattern: string, text = whole) => new RegExp(pattern).test(text);
  const isOptional = has(
    `${name}\\s*([?=]|!=|&&|\\|\\||\\)\\s*(=>|\\{))|(typeof\\s+|!|\\b(if|Boolean)\\s*\\(\\s*|&&\\s*(?=[\\w$]+\\s*\\)))${name}(?![\\w$])`,
  );
  const isBlock = whole.startsWith("{");
  const body = isAsync ? withoutAwaited(isBlock ? whole : "") : whole;
  const isCalledLater = has(`(=>|\\bfunction\\b)[^]*${name}\\s*\\(`, body);
  const hasUsualName = ["done", "cb", "callback"].includes(last);
  const isPassedOn = !isAsync && hasUsualName && has(`[(,]\\s*${name}\\s*\\)`);
  const isDeclaredAgain = has(
    `\\b(function|const|let|var)\\s*(\\*\\s*|[[{][^=]*)?${name}(?![\\w$])|${name}\\s*[,}\\]][^()]*\\)\\s*(=>|\\{)`,
  );
  if (isOptional || isDeclaredAgain || !(isCalledLater || isPassedOn)) return undefined;
  const hasOtherUse = has(`(?<!\\.(then|catch|finally)\\(\\s*)${name}(?![\\w$]|\\s*\\()`);
  const returnsNothing = isBlock && !has(`\\breturn\\b(?!\\s*(${name}\\s*\\(|[;}]))`);
  return {
    text:
      `The handler expects the callback "${last}", but gets none. Return a promise that settles when the work is ` +
      "done, for example with util.promisify. If the parameter is optional, give it a default value",
    count: handler.length - 1,
    isCertain: !hasOtherUse && (isAsync || returnsNothing),
  };
}

function flawOf(handler: AnyHandler): Flaw | undefined {
  return kindOf(handler).endsWith("GeneratorFunction]")
    ? { text: GENERATOR, count: Infinity, isCertain: true }
    : callbackFlaw(handler);
}

/** Throws if the handler cannot work with this number of arguments. */
export function checkHandler(handler: AnyHandler, count: number): void {
  const flaw = flawOf(handler);
  if (flaw?.isCertain && count <= flaw.count) throw new TypeError(flaw.text);
}

/** Throws if the handler has returned a generator. flawOf() misses a generator function that is inside a wrapper. */
function unlessGenerator(value: unknown): unknown {
  if (typeof value !== "object" || !types.isGeneratorObject(value)) return value;
  throw new PermanentFailure(
    "The handler has returned a generator, which nothing runs. Iterate over it in the handler",
  );
}

/** Returns a function that calls the handler, and throws if the handler has not done its work when it returns. */
export function guarded<Args extends unknown[]>(handler: (...args: Args) => unknown): (...args: Args) => unknown {
  const flaw = flawOf(handler as unknown as AnyHandler);
  return (...args) => {
    const applies = flaw && args.length <= flaw.count;
    if (applies && flaw.isCertain) throw new PermanentFailure(flaw.text);
    const value = handler(...args);
    if (typeof Object(value).then === "function") return Promise.resolve(value).then(unlessGenerator);
    if (applies) throw new PermanentFailure(flaw.text);
    return unlessGenerator(value);
  };
}
