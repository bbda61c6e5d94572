// SPDX-License-Identifier: Apache-2.0
interface Props {
  label: string;
  value: string;
  detail?: string;
  /** Recent values, drawn as a small line. */
  trend?: number[];
  color?: string;
}

export function Stat({ label, value, detail, trend = [], color }: Props) {
  const highest = Math.max(...trend) || 1;
  const line = trend.map((v, i) => `${(i / (trend.length - 1)) * 100},${30 - (v / highest) * 26}`).join(" ");

  return (
    <div className="stat" role="group" aria-label={label}>
      <span>{label}</span>
      <strong>{value}</strong>
      {detail && <small>{detail}</small>}
      {trend.length > 1 && (
        <svg viewBox="0 0 100 32" preserveAspectRatio="none" aria-hidden="true" style={{ color }}>
          <polygon points={`0,32 ${line} 100,32`} />
          <polyline points={line} />
        </svg>
      )}
    </div>
  );
}
