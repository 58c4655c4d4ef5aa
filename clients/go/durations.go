package thalweg

import "time"

const (
	// Milliseconds before March 1973 can only be meant as seconds, and those after the year 9999 as a smaller unit.
	firstTimeMs = 100_000_000_000
	lastTimeMs  = 253_402_300_799_999
	// A linger is the only duration that makes sense below a millisecond.
	shortestLinger = 100 * time.Microsecond
)

// checkUnit refuses a duration that can only be a number without a unit. The compiler accepts "Delay: 60", which means
// 60 ns.
func checkUnit(name string, duration time.Duration) *Error {
	return checkShortest(name, duration, time.Millisecond)
}

func checkShortest(name string, duration, shortest time.Duration) *Error {
	if duration <= 0 || duration >= shortest {
		return nil
	}
	return invalid("%s is %v, below the minimum of %v; multiply a number by its unit, such as time.Second", name, duration, shortest)
}

// checkTime refuses milliseconds since the Unix epoch that can only be meant in another unit.
func checkTime(name string, ms int64) *Error {
	const text = "%s is %d ms after 1970, which can only be meant as %s"
	switch {
	case 0 < ms && ms < firstTimeMs:
		return invalid(text, name, ms, "seconds; use time.Unix")
	case ms > lastTimeMs:
		return invalid(text, name, ms, "a smaller unit; use time.UnixMilli or time.UnixMicro")
	}
	return nil
}
