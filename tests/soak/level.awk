# SPDX-License-Identifier: Apache-2.0
#
# Reads samples (seconds, process, measure, value), and prints the mean of each series in each quarter of the run. Fails if the
# last quarter exceeds the second by more than a tenth and a small allowance. The first quarter is the warm-up.
BEGIN {
        allowance["memory_kib"] = 1024
        allowance["descriptors"] = 4
        allowance["disk_kib"] = 4096
}
{
        series = $2 " " $3
        if (!(series in count))
                order[++n_series] = series
        measure[series] = $3
        value[series, count[series]++] = $4
}
END {
        if (count[order[1]] < 4) {
                print "The run is too short to show a trend."
                exit 1
        }
        for (s = 1; s <= n_series; s++) {
                series = order[s]
                length_of_quarter = int(count[series] / 4)
                printf "%-22s", series
                for (q = 0; q < 4; q++) {
                        mean[q] = 0
                        for (i = 0; i < length_of_quarter; i++)
                                mean[q] += value[series, q * length_of_quarter + i] / length_of_quarter
                        printf " %9.0f", mean[q]
                }
                grows = mean[3] > 1.1 * mean[1] + allowance[measure[series]]
                print grows ? "  grows" : "  level"
                failed += grows
        }
        exit (failed > 0)
}
