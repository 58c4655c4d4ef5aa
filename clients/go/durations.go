package thalweg

import (
	"strconv"
	"strings"
	"time"
)

// warnIfUnitless warns once for each option whose duration looks like a number without a unit. The compiler accepts
// "Delay: 60", which means 60 ns.
func (c *Client) warnIfUnitless(option string, duration time.Duration) {
	// Durations such as 500*time.Microsecond are meant as they are.
	isRound := duration%(100*time.Microsecond) == 0
	if duration <= 0 || duration >= time.Millisecond || isRound {
		return
	}
	if _, hasWarned := c.unitless.LoadOrStore(option, nil); !hasWarned {
		c.log.Warn("thalweg: a duration without a unit means nanoseconds; multiply it by time.Second", option, duration)
	}
}

// warnOfUnitlessSettings warns of numbers such as 60 or 86400, which are round as seconds, but not as milliseconds.
func (c *Client) warnOfUnitlessSettings(settings map[string]string) {
	for name, value := range settings {
		number, err := strconv.ParseUint(value, 10, 64)
		if err == nil && strings.HasSuffix(name, ".ms") && number%60 == 0 && number%1000 != 0 {
			c.log.Warn("thalweg: a setting without a unit means milliseconds; add s or ms", name, value)
		}
	}
}
