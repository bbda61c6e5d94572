// SPDX-License-Identifier: Apache-2.0
// Calls send() with the input lines that have arrived, one call at a time. Prints the lines of a call that fails.
module.exports = async function sendLines (send) {
  let rest = ''
  for await (const chunk of process.stdin) {
    const lines = (rest + chunk).split('\n')
    rest = lines.pop()
    await send(lines).catch(error => {
      console.error(error)
      console.log(lines.join('\n'))
    })
  }
}
