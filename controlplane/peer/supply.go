package peer

import (
	"context"
	"fmt"
	"math"
	"net/http"
	"path/filepath"
	"regexp"
	"strconv"
	"strings"
	"time"
)

// SupplyStatus is the supply as one peer has it.
type SupplyStatus struct {
	Packages int   `json:"packages"`
	Images   int   `json:"images"`
	Used     int64 `json:"used"`
	Room     int64 `json:"room"`
	// Worries are of the supply, of an upgrade from it, and of applications.
	Worries []string `json:"worries,omitempty"`
}

// ApplicationsDir has the manifests that the cluster is to run.
func (c Config) ApplicationsDir() string { return filepath.Join(c.StateDir, "applications") }

// Size is written as Kubernetes does, from megabytes on.
type Size string

var validSize = regexp.MustCompile(`^([0-9]{1,6}(?:\.[0-9]+)?) ?([MGT])(i?)B?$`)

// Bytes is 0 for what is no size.
func (s Size) Bytes() int64 {
	m := validSize.FindStringSubmatch(string(s))
	if m == nil {
		return 0
	}
	n, _ := strconv.ParseFloat(m[1], 64) // it has the form
	return int64(n * math.Pow(map[string]float64{"": 1000, "i": 1024}[m[3]], float64(2+strings.Index("MGT", m[2]))))
}

func (c *Config) validateSupply() error {
	if c.SupplyLimit.Bytes() == 0 {
		return fmt.Errorf("supplyLimit: %q is no size such as 500Mi, 100Gi or 2T", c.SupplyLimit)
	}
	if d := time.Duration(c.SupplyKeep); d != 0 && d < time.Hour {
		return fmt.Errorf("supplyKeep: %v is out of range (1h or more, or 0s for ever)", d)
	}
	return nil
}

// Call asks for something whose types are those of another package.
func (a *Admin) Call(ctx context.Context, method, path string, in, out any) error {
	return a.call(ctx, method, path, in, out)
}

// HTTP reaches the peer, whatever host a request names.
func (a *Admin) HTTP() *http.Client { return &a.client }
