# SPDX-License-Identifier: Apache-2.0
"""The operations and options that an interface lacks, and why. A run must use every other combination."""

INTERFACES = "http", "sqs", "tools", "python", "node"

# Operations and options | interfaces | reason
TABLE = """
id until_finished priority expires keep_result | sqs | SendMessage has no such parameter, and its own ids name no job.
replace max_wait | sqs | SQS has no job ids.
snooze | sqs | ChangeMessageVisibility defers a job, but each receive counts.
declare_limits | sqs tools | Only HTTP workers, and so the libraries, supply the limits of a queue.
set_limits | sqs python node | This is an operator's command.
send_batch batch_status | sqs tools | Only the HTTP API and the libraries start batches with callbacks.
cancel_batch | http sqs tools | The libraries do this by cancelling each job of the batch.
take ack fail extend | python node | A library's worker holds and ends its own leases; see work.
reject release | sqs tools python node | Only HTTP can do this to a lease that the caller holds; see work.
extend | tools | drmq-recv extends its own leases, and drmqctl has no verb for it.
work | http sqs | These have no worker; see take.
as_task on_dead | http sqs tools | Tasks are a feature of the libraries.
chain | sqs tools | SQS has no atomic follow-up. The tools have pipelines instead.
pipeline | http sqs python node | These chain jobs instead.
result | sqs tools | SQS has no results, and drmq-send waits only for the jobs that it has sent itself.
show cancel | sqs | SQS cannot name a message that the caller has not received.
listing history counts why list_batches run pause | sqs python node | These are an operator's commands.
retry retry_all redrive delete_letter | sqs python node | These are an operator's commands.
purge create delete | python node | These are an operator's commands. A library's send creates a missing queue.
purge_letters add_partition pause_group wait | http sqs python node | Only drmqctl has these commands.
send_many | sqs tools | These report no position for each job, or take one id for a whole command.
lost_response | tools | The tools connect to each node, past any proxy. The simulator loses libdrmq's responses.
"""
ROWS = [[cell.strip() for cell in line.split("|")] for line in TABLE.strip().splitlines()]
GAPS = {(word, name) for words, names, _ in ROWS for word in words.split() for name in names.split()}
OPERATIONS = list(dict.fromkeys(["send", "key", "delay", "denied", "large", "full"]
                                + [operation for row in ROWS for operation in row[0].split()]))


def having(operation: str) -> list[str]:
    assert operation in OPERATIONS
    return [name for name in INTERFACES if (operation, name) not in GAPS]
