// SPDX-License-Identifier: Apache-2.0
// Finds the settings of a container that do not suit drmq-tasks-node.
import { readFileSync } from "node:fs";

function read(path: string): string {
  try {
    return readFileSync(path, "utf8").trim();
  } catch {
    return ""; // most of these files exist only on some systems
  }
}

/**
 * Returns the lowest quota of this process's cgroup and its ancestors, in CPUs. A container may see its own cgroup as
 * the root.
 */
function cpuQuota(): number {
  let lowest = Infinity;
  for (const [, controllers, path] of read("/proc/self/cgroup").matchAll(/^\d+:([^:]*):(.*)$/gm)) {
    if (controllers && !controllers.split(",").includes("cpu")) continue;
    let directory = `/sys/fs/cgroup${controllers && "/cpu"}`;
    for (const name of path.split("/")) {
      directory += `/${name}`;
      const [quota, period] = controllers
        ? ["quota", "period"].map((part) => read(`${directory}/cpu.cfs_${part}_us`))
        : read(`${directory}/cpu.max`).split(" ");
      if (Number(quota) > 0) lowest = Math.min(lowest, Number(quota) / Number(period));
    }
  }
  return lowest;
}

/** `defaultProcesses` is undefined if the user has chosen the number. */
export function containerWarnings(defaultProcesses: number | undefined): string[] {
  const texts: string[] = [];
  const quota = cpuQuota();
  if (process.pid === 1) {
    texts.push(
      "The worker is process 1, but Node cannot reap the programs that jobs leave behind, " +
        "so they stay as zombies. Start the container with --init, or with init: true in Compose",
    );
  }
  if (defaultProcesses && Math.ceil(quota) < defaultProcesses) {
    texts.push(
      `The worker starts a process for each of ${defaultProcesses} CPUs, ` +
        `but its CPU quota is only ${Number(quota.toFixed(2))}. Choose the number with --processes`,
    );
  }
  return texts;
}
