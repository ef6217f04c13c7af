package config

import (
	"fmt"
	"time"
)

// ImageMaxAge returns the parsed ImageMaximumGCAge. Zero sets no limit.
func (c Config) ImageMaxAge() (time.Duration, error) {
	age, err := time.ParseDuration(string(c.ImageMaximumGCAge))
	if err != nil || age < 0 {
		return 0, fmt.Errorf("%q is not a duration such as 168h, or 0s for no limit", c.ImageMaximumGCAge)
	}
	return age, nil
}

func (c Config) validateImageGC(bad func(key, format string, args ...any)) {
	switch high, low := c.ImageGCHighThresholdPercent, c.ImageGCLowThresholdPercent; {
	case high < 1 || high > 100:
		bad("imageGCHighThresholdPercent", "%d is not a percentage from 1 to 100", high)
	case low < 0:
		bad("imageGCLowThresholdPercent", "%d is negative", low)
	case low >= high:
		bad("imageGCLowThresholdPercent", "%d is not below imageGCHighThresholdPercent, which is %d: set both", low, high)
	}
	if _, err := c.ImageMaxAge(); err != nil {
		bad("imageMaximumGCAge", "%w", err)
	}
}
