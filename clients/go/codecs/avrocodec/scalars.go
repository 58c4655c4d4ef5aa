package avrocodec

import (
	"errors"
	"fmt"
	"math/big"
	"reflect"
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

func mismatch(inGo, inAvro any) error {
	return fmt.Errorf("the value would change: it is %v in Go and %v in Avro", inGo, inAvro)
}
