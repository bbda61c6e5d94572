// SPDX-License-Identifier: Apache-2.0
// Celery sends a job over SQS as a JSON envelope in Base64.

const decode = (base64: string) => JSON.parse(new TextDecoder().decode(Uint8Array.from(atob(base64), (c) => c.charCodeAt(0))));

/** Whether the value begins with {"body", in Base64 or not. The task's name comes after the arguments, so a preview usually lacks it. */
export const mayBeCelery = (value: string | null | undefined) => /^(eyJib2R5I|\{"body")/.test(value ?? "");

export function celeryJob(value: string | null | undefined): { task: string; id: string | undefined; call: string } | undefined {
  if (!value || !mayBeCelery(value)) return undefined;
  try {
    const { headers, body } = value.startsWith("{") ? JSON.parse(value) : decode(value);
    // Protocol 1 has these fields in the body.
    const { task, id, argsrepr, kwargsrepr, args, kwargs } = headers?.task ? headers : decode(body);
    // The sender's own rendering works with every serializer, and leaves out what the sender has chosen to hide.
    const parts: unknown[] = typeof argsrepr === "string" ? [argsrepr, kwargsrepr] : (args ? [args, kwargs] : decode(body).slice(0, 2)).map((part: unknown) => JSON.stringify(part));
    if (typeof task !== "string") return undefined;
    return { task, id: typeof id === "string" ? id : undefined, call: `args: ${parts[0]}\nkwargs: ${parts[1] ?? "{}"}` };
  } catch {
    return undefined;
  }
}
