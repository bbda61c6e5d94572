# SPDX-License-Identifier: Apache-2.0
import drmq

app = drmq.App("documents")


@app.task(name="count_words", keep_result="1h")
def count_words(text: str) -> dict[str, int]:
    raise RuntimeError("Only the Go worker runs this task")


print(count_words.send(text="to be or not to be").result(timeout=60))
