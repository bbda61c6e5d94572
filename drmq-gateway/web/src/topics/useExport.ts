// SPDX-License-Identifier: Apache-2.0
// Runs one export at a time, and describes its progress and its result.
import { useEffect, useState } from "react";
import type { Tone } from "../components/Badge";
import { plural } from "../format";
import { errorText } from "../hooks";

type Save = (signal: AbortSignal, onProgress: (n: number) => void) => Promise<{ saved: number; isComplete: boolean; order?: string }>;

export function useExport(topic: string) {
  const [running, setRunning] = useState<AbortController>();
  const [progress, setProgress] = useState(0);
  const [result, setResult] = useState<{ tone: Tone; text: string }>();

  useEffect(() => () => running?.abort(), [running]);

  async function start(save: Save) {
    const abort = new AbortController();
    setRunning(abort);
    setProgress(0);
    setResult(undefined);
    try {
      const { saved, isComplete, order } = await save(abort.signal, setProgress);
      setResult(
        isComplete
          ? { tone: "good", text: `Saved ${plural(saved, "message")}.` }
          : { tone: "warn", text: `The export reached its limit, and has only the ${order} ${plural(saved, "message")}. To read the whole topic, run: drmq-recv ${topic} -e --json` },
      );
    } catch (error) {
      if (!abort.signal.aborted) setResult({ tone: "bad", text: `Nothing was saved. ${errorText(error)}` });
    }
    setRunning(undefined);
  }

  return { isBusy: !!running, progress, result, start: (save: Save) => void start(save), cancel: () => running?.abort() };
}
