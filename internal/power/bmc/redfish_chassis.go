package bmc

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"strings"
)

// ErrNoChassis means that no chassis confirms or contradicts a reading of Off, so that the reading is no proof.
var ErrNoChassis = errors.New("the BMC reports the host as off, but has no chassis that confirms it: use IPMI")

// VerifyOff checks a session's last reading of Off against the chassis. In Redfish, the state of a system can come from
// software, which has reported Off for a running host after a restart of the BMC. IPMI reads the chassis anyway.
func VerifyOff(ctx context.Context, session Session) error {
	s, ok := session.(*redfishSession)
	if !ok {
		return nil
	}
	if s.chassisLinks == nil {
		return ErrNoChassis
	}
	var links []resourceLink
	if err := json.Unmarshal(s.chassisLinks, &links); err != nil {
		return fmt.Errorf("the BMC reports the host as off, but its list of chassis is not valid Redfish (%w): use IPMI", err)
	}
	confirmed := false
	for _, link := range links {
		var chassis struct {
			PowerState json.RawMessage // nil for a chassis without a power state of its own
			Links      struct{ ComputerSystems []resourceLink }
		}
		if err := s.client.get(ctx, link.Link, &chassis); err != nil {
			return fmt.Errorf("the BMC reports the host as off, but its chassis cannot be read: %w", err)
		}
		shared := len(chassis.Links.ComputerSystems) > 1 // An enclosure stays on for its other hosts.
		if state := strings.Trim(string(chassis.PowerState), `" `); state == "Off" {
			confirmed = true
		} else if chassis.PowerState != nil && !shared {
			return fmt.Errorf("the BMC reports the host as off, but the chassis %.100q as %.40q: if this lasts, restart the BMC or use IPMI", link.Link, state)
		}
	}
	if !confirmed {
		return ErrNoChassis
	}
	return nil
}
