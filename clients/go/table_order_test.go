package thalweg

import (
	"encoding/json"
	"os"
	"slices"
	"strings"
	"testing"
	"time"
)

type orderCase struct {
	Name, Key, Error string
	Value            *string
	Counts           []int32
	HasBrokerTimes   bool    `json:"has_broker_times"`
	LaterTrims       []int32 `json:"later_trims"`
	Partitions       []struct {
		Partition int32
		Start     int64
		Records   []struct {
			Timestamp int64
			Value     *string
		}
	}
}

// load reads the partitions in their order, and returns the key's record.
func (c orderCase) load(t *testing.T) (*Record, *Error) {
	order := newTableOrder("t", &bounds{counts: c.Counts, hasBrokerTimes: c.HasBrokerTimes})
	held := &tableCopy{maxBytes: 1 << 20, order: order, records: map[string]*Record{}, candidates: map[string]candidates{}}
	starts := map[int32]int64{}
	for _, part := range c.Partitions {
		starts[part.Partition] = part.Start
		for at, one := range part.Records {
			record := Record{Partition: part.Partition, Offset: part.Start + int64(at), Timestamp: time.UnixMilli(one.Timestamp), Key: []byte(c.Key)}
			if one.Value != nil {
				record.Value = []byte(*one.Value)
			}
			must(t, held.apply([]Record{record}, nil).orNil())
		}
	}
	order.noteLoaded(held.records, starts)
	for _, partition := range c.LaterTrims {
		starts[partition] = 100
	}
	held.dropBefore(starts)
	return held.records[c.Key], order.check()
}

func TestTableOrderOfTheSharedCases(t *testing.T) {
	text, err := os.ReadFile("../../tests/conformance/table-order.json")
	must(t, err)
	var cases []orderCase
	must(t, json.Unmarshal(text, &cases))
	for _, one := range cases {
		// The two reversals in turn give each order of up to three partitions.
		for turn := range 6 {
			slices.Reverse(one.Partitions[turn%2:])
			record, err := one.load(t)
			isRight := err == nil && record == nil
			if one.Error != "" {
				isRight = err != nil && strings.Contains(err.Message, one.Error)
			} else if one.Value != nil {
				isRight = err == nil && record != nil && string(record.Value) == *one.Value
			}
			if !isRight {
				t.Errorf("%s: got %v and %v", one.Name, record, err)
			}
		}
	}
}
