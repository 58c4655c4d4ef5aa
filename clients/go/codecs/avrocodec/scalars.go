package avrocodec

import (
	"errors"
	"fmt"
	"math/big"
	"reflect"
	"strings"
	"time"
	"unicode/utf8"

	"github.com/iskorotkov/avro/v2"
)

const secondsPerDay = 24 * 60 * 60

// scalar compares a value that has no parts. The Avro package never narrows a float.
func (c comparison) scalar(schema avro.Schema, value reflect.Value) error {
	switch schema.Type() {
	case avro.Null:
		if c.isWrite && value.IsValid() && !value.IsZero() {
			return errors.New("the value must be nil")
		}
	case avro.Int, avro.Long:
		return compareInteger(c.reader.ReadLong(), logicalType(schema), value)
	case avro.String:
		if !c.isWrite {
			c.reader.SkipString()
		} else if !utf8.ValidString(c.reader.ReadString()) {
			return errors.New("the string is not valid UTF-8")
		}
	default:
		if stored, ok := c.reader.ReadNext(schema).(*big.Rat); ok {
			return c.decimal(stored, value)
		}
	}
	return nil
}

func (c comparison) decimal(stored *big.Rat, value reflect.Value) error {
	number, ok := convert[big.Rat](value)
	switch {
	case !ok && c.isWrite && value.IsValid():
		return fmt.Errorf("a decimal must be a big.Rat, not %s", value.Type())
	case !ok:
	case !c.isWrite && value.CanSet():
		// The Avro package reads 0 into a big.Rat, and into the *big.Rat of a nullable field.
		value.Set(reflect.ValueOf(stored).Elem().Convert(value.Type()))
	case number.Cmp(stored) != 0:
		digits, _ := stored.FloatPrec()
		return mismatch(number.RatString(), stored.FloatString(digits))
	}
	return nil
}

func compareInteger(stored int64, logical avro.LogicalType, value reflect.Value) error {
	if value.CanInt() {
		if unit := int64(unitOf(logical, value.Type())); value.Int()/unit != stored || value.Int()%unit != 0 {
			return mismatch(value, stored)
		}
	} else if value.CanUint() && value.Uint() != uint64(stored) {
		return mismatch(value, stored)
	} else if moment, ok := convert[time.Time](value); ok && logical == avro.Date {
		return compareDate(time.Unix(stored*secondsPerDay, 0).UTC(), moment)
	} else if ok && strings.HasPrefix(string(logical), "local-") {
		return compareClock(stored, logical, moment)
	}
	return nil
}

// unitOf returns the Go value of a stored 1. The Avro package takes even a plain int64 as nanoseconds.
func unitOf(logical avro.LogicalType, goType reflect.Type) time.Duration {
	isDuration := goType.Kind() == reflect.Int64 && goType != reflect.TypeFor[int64]()
	switch {
	case isDuration && logical == avro.TimeMillis:
		return time.Millisecond
	case isDuration && logical == avro.TimeMicros:
		return time.Microsecond
	}
	return 1
}

// compareDate accepts the same instant, or the same calendar day in the time zone of the value.
func compareDate(stored, moment time.Time) error {
	if moment.Equal(stored) || moment.Year() == stored.Year() && moment.YearDay() == stored.YearDay() {
		return nil
	}
	return fmt.Errorf("%w; use midnight in UTC", mismatch(moment, stored.Format(time.DateOnly)))
}

// compareClock checks a local timestamp. The Avro package converts it to the time zone of this machine.
func compareClock(stored int64, logical avro.LogicalType, moment time.Time) error {
	clock, unit := time.Unix(0, stored), time.Nanosecond
	switch logical {
	case avro.LocalTimestampMillis:
		clock, unit = time.UnixMilli(stored), time.Millisecond
	case avro.LocalTimestampMicros:
		clock, unit = time.UnixMicro(stored), time.Microsecond
	}
	_, offset := moment.Zone()
	if moment.Add(time.Duration(offset) * time.Second).Truncate(unit).Equal(clock) {
		return nil
	}
	return fmt.Errorf("%w; use time.Local, or an int64", mismatch(moment, clock.UTC().Format(time.DateTime)))
}

func mismatch(inGo, inAvro any) error {
	return fmt.Errorf("the value would change: it is %v in Go and %v in Avro", inGo, inAvro)
}
