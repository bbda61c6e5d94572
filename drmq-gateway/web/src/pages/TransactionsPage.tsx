// SPDX-License-Identifier: Apache-2.0
import { abortTransaction, listTransactions } from "../admin-api";
import { Badge } from "../components/Badge";
import { DialogButton } from "../components/DialogButton";
import { Empty } from "../components/Empty";
import { Entry } from "../components/Entry";
import { EntryCard } from "../components/EntryCard";
import { PageHeader } from "../components/PageHeader";
import { ScopeNote } from "../components/ScopeNote";
import { duration, plural } from "../format";
import { TransactionPartitions } from "../groups/TransactionPartitions";
import { usePoll } from "../hooks";
import { TRANSACTION_AGE_MS } from "../overview/findings";
import { useDenial } from "../permissions";

export function TransactionsPage() {
  const transactions = usePoll(listTransactions, 2000);
  const denial = useDenial();

  return (
    <>
      <PageHeader title="Transactions" />
      <ScopeNote of={["transaction"]}>Only the transactions that you may see are listed.</ScopeNote>
      <EntryCard
        title="Open transactions"
        list={transactions}
        text={(t) => t.id}
        rank={(t) => t.age_ms ?? 0}
        entry={(t) => (
          <Entry
            key={t.id}
            name={t.id}
            badge={<Badge tone={(t.age_ms ?? 0) > TRANSACTION_AGE_MS ? "warn" : "info"}>{t.state}</Badge>}
            facts={[`Open for ${duration(t.age_ms)}`, `timeout ${duration(t.timeout_ms)}`, plural(t.num_partitions, "partition")]}
            actions={
              <DialogButton action="Abort" title={`Abort ${t.id}?`} className="button destructive" needs={[[denial(["write", "transaction", t.id]) ? "manage" : "write", "transaction", t.id]]} onSubmit={() => abortTransaction(t.id)} onDone={transactions.reload}>
                <TransactionPartitions id={t.id} />
                <p>Its messages are never delivered, and its producer fails.</p>
              </DialogButton>
            }
          />
        )}
        empty={<Empty icon="check" title="No open transactions">An open transaction holds back the readers of its partitions.</Empty>}
      />
    </>
  );
}
