package peer

import (
	"fmt"
	"math"
	"path/filepath"
	"regexp"
	"strconv"
	"strings"
	"time"
)

// SupplyStatus is the state of the built-in registry and apt repository on one peer. Used and Room are the used and
// available bytes.
type SupplyStatus struct {
	Packages int   `json:"packages"`
	Images   int   `json:"images"`
	Used     int64 `json:"used"`
	Room     int64 `json:"room"`
	// Worries lists warnings about the supply, the current upgrade and applications.
	Worries []string `json:"worries,omitempty"`
	// Notes lists differences between the hosts' versions and the supply. They do not affect the exit code.
	Notes []string `json:"notes,omitempty"`
}

// ApplicationsDir returns the directory of the manifests that the cluster applies.
func (c Config) ApplicationsDir() string { return filepath.Join(c.StateDir, "applications") }

// Size is a size in Kubernetes notation, with a unit of M, G, T, Mi, Gi or Ti.
type Size string

var validSize = regexp.MustCompile(`^([0-9]{1,6}(?:\.[0-9]+)?) ?([MGT])(i?)B?$`)

// Bytes returns the size in bytes, or 0 if s is invalid.
func (s Size) Bytes() int64 {
	m := validSize.FindStringSubmatch(string(s))
	if m == nil {
		return 0
	}
	n, _ := strconv.ParseFloat(m[1], 64) // validSize has checked the syntax
	return int64(n * math.Pow(map[string]float64{"": 1000, "i": 1024}[m[3]], float64(2+strings.Index("MGT", m[2]))))
}

func (c *Config) validateSupply() error {
	if c.SupplyLimit.Bytes() == 0 {
		return fmt.Errorf("supplyLimit: %q is not a size such as 500Mi, 100Gi or 2T", c.SupplyLimit)
	}
	if d := time.Duration(c.SupplyKeep); d != 0 && d < time.Hour {
		return fmt.Errorf("supplyKeep: %v is out of range (1h or more, or 0s to keep everything)", d)
	}
	return nil
}
