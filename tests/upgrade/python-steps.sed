# SPDX-License-Identifier: Apache-2.0
# The changelog's upgrade steps for a Python program: an App names its queue, and keeps its shared ids.
s/drmq\.App(/&@QUEUE@@IDS@/g
s/@QUEUE@\([^)]*\bqueue=\)/\1/g
s/@IDS@\([^)]*\bids_per_task=\)/\1/g
/"import drmq/s/@QUEUE@/queue='tasks', /g
s/@QUEUE@/queue="tasks", /g
s/@IDS@/ids_per_task=False, /g
# A task finds only its own jobs.
s/call(tenant\.job(job\.id), "status")/call((fail if job is jobs[3] else tenant).job(job.id), "status")/
