package driver

import (
	"context"
	"encoding/json"
	"fmt"
)

// RetryOnPeers runs a script with RetryCommand, on one peer after the other, and returns its standard output.
func (d *Driver) RetryOnPeers(ctx context.Context, script string) (out string, err error) {
	attempts := 0
	err = RetryCommand(ctx, func(ctx context.Context) (err error) {
		out, err = d.Sh(ctx, attempts%d.Peers+1, script)
		attempts++
		return err
	})
	return out, err
}

// SetFencing runs `controld fencing` with "enable" or "disable", until every node has applied the setting.
func (d *Driver) SetFencing(ctx context.Context, verb string) error {
	if verb == "enable" {
		verb += " --lease-time 6s" // The shortest lease expires most often.
	}
	_, err := d.RetryOnPeers(ctx, "timeout 90 controld fencing "+verb+" --timeout 1m")
	return err
}

// CheckArmed returns an error unless every node has an armed lease with its final witnesses.
func (d *Driver) CheckArmed(ctx context.Context) error {
	out, err := d.Sh(ctx, 1, "timeout 20 controld fencing status -o json")
	if err != nil {
		return err
	}
	var status struct {
		Nodes []struct {
			State             string
			WitnessesChanging bool
		}
	}
	if err := json.Unmarshal([]byte(out), &status); err != nil {
		return fmt.Errorf("decode the fencing status: %w", err)
	}
	armed := 0
	for _, node := range status.Nodes {
		if node.State == "Armed" && !node.WitnessesChanging {
			armed++
		}
	}
	if armed != d.Hosts() {
		return fmt.Errorf("%d of %d nodes are armed: %s", armed, d.Hosts(), out)
	}
	return nil
}
