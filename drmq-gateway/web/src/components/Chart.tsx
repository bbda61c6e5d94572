// SPDX-License-Identifier: Apache-2.0
import { useId, useState, type KeyboardEvent, type PointerEvent } from "react";
import { clock } from "../format";
import { useSize } from "../hooks";
import { smooth, type Timed } from "../smooth";

export interface Series<P> {
  name: string;
  color: string;
  /** Null or undefined leaves a gap in the line. */
  value: (point: P) => number | null | undefined;
}

interface Props<P> {
  label: string;
  points: P[];
  series: Series<P>[];
  format: (value: number | null | undefined) => string;
  /** Puts the grid lines at powers of two. */
  isBytes?: boolean;
  now: number;
  spanMs: number;
  height?: number;
  /** Times of elections, drawn as vertical lines. */
  marks?: number[];
  emptyText?: string;
}

const [LEFT, RIGHT, TOP, BOTTOM] = [72, 8, 8, 22];
/** Points further apart than this are not joined: nothing was measured between them. */
const GAP_MS = 3500;
const HISTORY_GAP_MS = 21_000;
/** A graph of up to this span shows single seconds, unless a part of it is from the history. */
const DETAILED_MS = 60_000;

export function gridStep(highest: number, isBytes: boolean): number {
  const least = highest / 4;
  if (isBytes) return 2 ** Math.max(0, Math.ceil(Math.log2(least)));
  const power = 10 ** Math.floor(Math.log10(least));
  return power * ([1, 2, 5].find((factor) => factor * power >= least) ?? 10);
}

function timeTicks(from: number, to: number, width: number): number[] {
  const step = [10, 15, 30, 60, 120, 180, 300, 600, 900].map((s) => s * 1000).find((ms) => (ms / (to - from)) * width >= 76) ?? 1_200_000;
  const first = Math.ceil(from / step) * step;
  return Array.from({ length: Math.floor((to - first) / step) + 1 }, (_, i) => first + i * step);
}

/** Splits a series into runs of [time, value] without gaps. */
function runs<P extends Timed>(points: P[], series: Series<P>): [number, number][][] {
  const all: [number, number][][] = [];
  let previous: P | undefined;
  for (const point of points) {
    const value = series.value(point);
    if (value === null || value === undefined) {
      if (point.span_ms) previous = undefined;
      continue;
    }
    if (!previous || point.time_ms - previous.time_ms > (point.span_ms || previous.span_ms ? HISTORY_GAP_MS : GAP_MS)) all.push([]);
    all.at(-1)?.push([point.time_ms, value]);
    previous = point;
  }
  return all;
}

/** A line graph over time. The legend shows the newest values, or those under the pointer or arrow keys. */
export function Chart<P extends Timed>({ label, points, series, format, isBytes = false, now, spanMs, height = 168, marks = [], emptyText }: Props<P>) {
  const [ref, { width }] = useSize<HTMLDivElement>();
  const [cursor, setCursor] = useState<number>();
  const id = useId();

  const from = now - spanMs;
  const shown = points.filter((point) => point.time_ms >= from);
  const isDetailed = spanMs <= DETAILED_MS && !shown.some((point) => point.span_ms);
  const lines = series.map((s) => (isDetailed ? s : { ...s, value: smooth(points, s.value) })).map((s) => ({ ...s, runs: runs(shown, s) }));
  const highest = Math.max(0, ...lines.flatMap((line) => line.runs.flat().map(([, value]) => value)));
  const step = gridStep(highest || 4, isBytes);
  const steps = Math.ceil((highest || 4) / step);
  const plotWidth = Math.max(width - LEFT - RIGHT, 1);
  const x = (time: number) => LEFT + ((time - from) / spanMs) * plotWidth;
  const y = (value: number) => height - BOTTOM - (value / (step * steps)) * (height - TOP - BOTTOM);

  const picked = cursor === undefined ? undefined : shown.find((point) => point.time_ms >= cursor - 500);
  const newest = shown.at(-1);
  const described = picked ?? (newest && now - newest.time_ms < GAP_MS ? newest : undefined);

  function onPointerMove(event: PointerEvent<SVGElement>) {
    setCursor(from + ((event.clientX - event.currentTarget.getBoundingClientRect().left - LEFT) / plotWidth) * spanMs);
  }

  function onKeyDown(event: KeyboardEvent) {
    const move = { ArrowLeft: -1, ArrowRight: 1 }[event.key];
    if (!move) return;
    event.preventDefault();
    setCursor((shown[(picked ? shown.indexOf(picked) : shown.length) + move] ?? picked)?.time_ms);
  }

  return (
    <div className="chart">
      <ul className="legend">
        {lines.map((s) => (
          <li key={s.name}>
            <i style={{ background: s.color }} />
            {s.name} <strong>{format(described && s.value(described))}</strong>
          </li>
        ))}
        {marks.some((time) => time >= from) && (
          <li>
            <i className="legend-mark" />
            Election
          </li>
        )}
        {picked && <li className="legend-time">at {clock(picked.time_ms)}</li>}
      </ul>
      <div ref={ref}>
        <svg
          height={height}
          role="img"
          aria-label={`Graph of ${label}`}
          tabIndex={0}
          onPointerMove={onPointerMove}
          onPointerLeave={() => setCursor(undefined)}
          onBlur={() => setCursor(undefined)}
          onKeyDown={onKeyDown}
        >
          {Array.from({ length: steps + 1 }, (_, i) => (
            <g key={i} transform={`translate(0 ${Math.round(y(i * step)) + 0.5})`}>
              <line className={i === 0 ? "axis" : "grid"} x1={LEFT} x2={LEFT + plotWidth} />
              <text x={LEFT - 8} dy="0.32em" textAnchor="end">
                {i === 0 ? "0" : highest > 0 && format(i * step)}
              </text>
            </g>
          ))}
          {timeTicks(from, now, plotWidth)
            .filter((time) => x(time) < width - 26)
            .map((time) => (
              <text key={time} x={x(time)} y={height - 5} textAnchor="middle">
                {clock(time)}
              </text>
            ))}
          {marks
            .filter((time) => time >= from)
            .map((time, i) => (
              <line key={i} className="mark" x1={x(time)} x2={x(time)} y1={TOP} y2={y(0)}>
                <title>Leader elected at {clock(time)}</title>
              </line>
            ))}
          {lines.map((line, n) => (
            <g key={line.name} style={{ color: line.color }}>
              <linearGradient id={`${id}${n}`} x2={0} y2={1}>
                <stop stopColor="currentColor" stopOpacity={0.22} />
                <stop offset={1} stopColor="currentColor" stopOpacity={0.01} />
              </linearGradient>
              {line.runs.map((run, i) => {
                const path = `M${run.map(([time, value]) => `${x(time).toFixed(1)} ${y(value).toFixed(1)}`).join("L")}h0.01`;
                return (
                  <g key={i}>
                    <path d={`${path}V${y(0)}H${x(run[0]?.[0] ?? 0)}z`} fill={`url(#${id}${n})`} />
                    {/* A wider first line stays visible where a second one has the same values. */}
                    <path className="line" d={path} strokeWidth={n === 0 && lines.length === 2 ? 3 : 1.7} />
                  </g>
                );
              })}
              {described && typeof line.value(described) === "number" && <circle cx={x(described.time_ms)} cy={y(line.value(described) ?? 0)} r={3} />}
            </g>
          ))}
          {picked && <line className="cursor" x1={x(picked.time_ms)} x2={x(picked.time_ms)} y1={TOP} y2={y(0)} />}
          {lines.every((line) => line.runs.length === 0) && (
            <text className="chart-empty" x={LEFT + plotWidth / 2} y={height / 2 - 20} textAnchor="middle">
              {emptyText ?? "No data yet"}
            </text>
          )}
        </svg>
      </div>
    </div>
  );
}
