// SPDX-License-Identifier: Apache-2.0
// Finds the number of CPUs that a container may use.
import { readFileSync } from "node:fs";
import { availableParallelism } from "node:os";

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

/** availableParallelism() alone is not enough, because it takes only some cgroup quotas into account. */
export const usableCpus = () => Math.min(availableParallelism(), Math.ceil(cpuQuota()));
