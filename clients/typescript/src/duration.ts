const UNITS = {
  weeks: 604_800_000,
  days: 86_400_000,
  hours: 3_600_000,
  minutes: 60_000,
  seconds: 1_000,
  milliseconds: 1,
  microseconds: 1e-3,
  nanoseconds: 1e-6,
};

/** A number of milliseconds, a `Temporal.Duration`, or an object with its fields, such as `{ hours: 1, minutes: 30 }`. */
export type Duration = number | DurationFields;

/** The parts of a duration, which are added up. Months and years are refused, because their length varies. */
export interface DurationFields {
  readonly weeks?: number;
  readonly days?: number;
  readonly hours?: number;
  readonly minutes?: number;
  readonly seconds?: number;
  readonly milliseconds?: number;
  readonly microseconds?: number;
  readonly nanoseconds?: number;
}

/** Returns the milliseconds of an object with the fields of a duration, rounded up. */
export function fromFields(name: string, duration: object): number {
  const fields = duration as Record<string, unknown>;
  // The instance of a class, such as Luxon's, has other properties too.
  const others = duration.constructor?.name === "Object" ? Object.keys(duration) : ["months", "quarters", "years"];
  const hasOthers = others.some((unit) => !Object.hasOwn(UNITS, unit) && fields[unit]);
  const given = Object.entries(UNITS).filter(([unit]) => fields[unit] !== undefined);
  const total = given.reduce((sum, [unit, ms]) => sum + Number(fields[unit]) * ms, 0);
  if (hasOthers || given.length === 0 || Number.isNaN(total)) {
    throw new TypeError(`${name} must have only numbers of: ${Object.keys(UNITS).join(", ")}`);
  }
  // The first rounding removes the error of the floats.
  return Math.ceil(Math.round(total * 1000) / 1000);
}
