// SPDX-License-Identifier: Apache-2.0
import { useCallback } from "react";
import { getTransaction } from "../admin-api";
import { usePoll } from "../hooks";

export function TransactionPartitions({ id }: { id: string }) {
  const { data, error } = usePoll(
    useCallback((signal: AbortSignal) => getTransaction(id, signal), [id]),
    Infinity,
  );
  return <p>{error ?? (data && `It holds back the readers of: ${data.partitions.map((p) => `${p.topic}/${p.partition}`).join(", ") || "no topic that you may see"}.`)}</p>;
}
