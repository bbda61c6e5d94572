// SPDX-License-Identifier: Apache-2.0
import { useState, type KeyboardEvent } from "react";
import { useSize } from "../hooks";
import { gridStep } from "./Chart";

export interface ChartBar {
  /** The label at its left edge. */
  tick: string;
  /** The range that it covers. */
  title: string;
  /** One for each series. */
  values: (number | null)[];
  href?: string;
}

interface Props {
  label: string;
  /** Each is drawn in front of those before it. The legend shows `overall` unless a bar is selected. */
  series: { name: string; color: string; overall: number | null }[];
  bars: ChartBar[];
  format: (value: number | null | undefined) => string;
  /** Returns the unit of which the grid lines are round multiples. */
  unitOf?: (highest: number) => number;
}

const [LEFT, RIGHT, TOP, BOTTOM, HEIGHT] = [60, 8, 8, 22, 168];
const TICK_WIDTH = 62;

/** The pointer or the arrow keys select a bar, and a click or Enter follows its link. */
export function BarChart({ label, series, bars, format, unitOf }: Props) {
  const [ref, { width }] = useSize<HTMLDivElement>();
  const [cursor, setCursor] = useState<number>();
  const picked = cursor === undefined ? undefined : bars[cursor];

  const highest = Math.max(0, ...bars.flatMap((bar) => bar.values.map((value) => value ?? 0)));
  const unit = unitOf?.(highest) ?? 1;
  const step = Math.max(gridStep((highest || 4) / unit, false), 1) * unit;
  const steps = Math.ceil((highest || 4) / step);
  const slot = Math.max(width - LEFT - RIGHT, 1) / (bars.length || 1);
  const heightOf = (value: number) => (value / (step * steps)) * (HEIGHT - TOP - BOTTOM);
  const tickEvery = 2 * Math.ceil(TICK_WIDTH / slot / 2);
  const open = (bar: ChartBar | undefined) => bar?.href && location.assign(bar.href);

  function onKeyDown(event: KeyboardEvent) {
    const move = { ArrowLeft: -1, ArrowRight: 1 }[event.key];
    if (event.key === "Enter") open(picked);
    if (!move) return;
    event.preventDefault();
    setCursor(Math.max(0, Math.min((cursor ?? bars.length) + move, bars.length - 1)));
  }

  return (
    <div className="chart bars">
      <ul className="legend">
        {series.map(({ name, color, overall }, n) => (
          <li key={name}>
            <i style={{ background: color }} />
            {name} <strong>{format(picked ? picked.values[n] : overall)}</strong>
          </li>
        ))}
        {picked && <li className="legend-time">{picked.title}</li>}
      </ul>
      <div ref={ref}>
        <svg height={HEIGHT} role="img" aria-label={label} tabIndex={0} onPointerLeave={() => setCursor(undefined)} onBlur={() => setCursor(undefined)} onKeyDown={onKeyDown}>
          {Array.from({ length: steps + 1 }, (_, i) => (
            <g key={i} transform={`translate(0 ${Math.round(HEIGHT - BOTTOM - heightOf(i * step)) + 0.5})`}>
              <line className={i === 0 ? "axis" : "grid"} x1={LEFT} x2={Math.max(width - RIGHT, LEFT)} />
              <text x={LEFT - 8} dy="0.32em" textAnchor="end">
                {i === 0 ? "0" : highest > 0 && format(i * step)}
              </text>
            </g>
          ))}
          {bars.map((bar, i) => (
            <g key={i} transform={`translate(${LEFT + i * slot} 0)`}>
              {bar.values.map((value, n) => {
                // One outlier among a million runs stays visible.
                const height = Math.max(heightOf(value ?? 0), 2);
                return !!value && <rect key={n} x={slot * 0.12} y={HEIGHT - BOTTOM - height} width={slot * 0.76} height={height} rx={1} fill={series[n]?.color} />;
              })}
              {i % tickEvery === 0 && (bars.length - i) * slot > TICK_WIDTH / 3 && (
                <text y={HEIGHT - 5} textAnchor="middle">
                  {bar.tick}
                </text>
              )}
              <rect className={bar.href ? "slot linked" : "slot"} y={TOP} width={slot} height={HEIGHT - TOP - BOTTOM} opacity={i === cursor ? 0.12 : 0} onPointerEnter={() => setCursor(i)} onClick={() => open(bar)} />
            </g>
          ))}
          {highest === 0 && (
            <text className="chart-empty" x={(LEFT + width) / 2} y={HEIGHT / 2 - 20} textAnchor="middle">
              No data
            </text>
          )}
        </svg>
      </div>
    </div>
  );
}
