package config

import (
	"fmt"
	"maps"
	"slices"
)

// withoutInvalidEvictionThresholds returns c without the eviction thresholds that make no sense on any host, and why each was
// dropped. They are not fatal, because a node that ran with them under an earlier release must still start.
func (c Config) withoutInvalidEvictionThresholds() (Config, []error) {
	var doubts []error
	for _, key := range []struct {
		name   string
		values *map[string]Value
	}{{"evictionHard", &c.EvictionHard}, {"evictionSoft", &c.EvictionSoft}, {"evictionMinimumReclaim", &c.EvictionMinimumReclaim}} {
		parsed, _ := parseThresholds(key.name, *key.values) // c is valid.
		hard, _ := c.Thresholds()
		*key.values = maps.Clone(*key.values)
		for _, signal := range slices.Sorted(maps.Keys(parsed)) {
			err := parsed[signal].Implausible(signal)
			if err == nil && key.name == "evictionSoft" && hard.Shadows(signal, parsed[signal]) {
				err = fmt.Errorf("%s is below the hard threshold, which evicts first: raise it, or lower evictionHard", c.EvictionSoft[signal])
			}
			if err != nil {
				doubts = append(doubts, fmt.Errorf("%s: %s: %w", key.name, signal, err))
				delete(*key.values, signal)
			}
		}
	}
	c.EvictionSoftGracePeriod = maps.Clone(c.EvictionSoftGracePeriod)
	maps.DeleteFunc(c.EvictionSoftGracePeriod, func(signal string, _ Value) bool { _, kept := c.EvictionSoft[signal]; return !kept })
	return c, doubts
}
