package bmc

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"strings"
)

// ErrNoChassis means that no chassis confirms or contradicts a reading of Off, so that the reading is no proof.
var ErrNoChassis = errors.New("the BMC has no chassis that confirms when the host is off: use IPMI")

type redfishChassis struct {
	link       string
	PowerState json.RawMessage // nil for a chassis without a power state of its own
	Links      struct{ ComputerSystems []resourceLink }
}

func (c redfishChassis) state() string { return strings.Trim(string(c.PowerState), `" `) }

// shared reports whether the chassis is an enclosure, which stays on for its other hosts.
func (c redfishChassis) shared() bool { return len(c.Links.ComputerSystems) > 1 }

// readChassis reads the chassis that the last reading links to.
func (s *redfishSession) readChassis(ctx context.Context) ([]redfishChassis, error) {
	if s.chassisLinks == nil {
		return nil, nil
	}
	var links []resourceLink
	if err := json.Unmarshal(s.chassisLinks, &links); err != nil {
		return nil, fmt.Errorf("its list of chassis is not valid Redfish (%w): use IPMI", err)
	}
	all := make([]redfishChassis, len(links))
	for i, link := range links {
		all[i].link = link.Link
		if err := s.client.get(ctx, link.Link, &all[i]); err != nil {
			return nil, fmt.Errorf("its chassis cannot be read: %w", err)
		}
	}
	return all, nil
}

// VerifyOff checks a session's last reading of Off against the chassis. In Redfish, the state of a system can come from
// software, which has reported Off for a running host after a restart of the BMC. IPMI reads the chassis anyway.
func VerifyOff(ctx context.Context, session Session) error {
	s, ok := session.(*redfishSession)
	if !ok {
		return nil
	}
	all, err := s.readChassis(ctx)
	if err != nil {
		return fmt.Errorf("the BMC reports the host as off, but %w", err)
	}
	confirmed := false
	for _, c := range all {
		if c.state() == "Off" {
			confirmed = true
		} else if c.PowerState != nil && !c.shared() {
			return fmt.Errorf("the BMC reports the host as off, but the chassis %.100q as %.40q: if this lasts, restart the BMC or use IPMI", c.link, c.state())
		}
	}
	if !confirmed {
		return ErrNoChassis
	}
	return nil
}

// CanVerifyOff returns nil if VerifyOff can succeed once the host is off. The session must have a reading.
func CanVerifyOff(ctx context.Context, session Session) error {
	s, ok := session.(*redfishSession)
	if !ok {
		return nil
	}
	all, err := s.readChassis(ctx)
	if err != nil {
		return fmt.Errorf("the BMC cannot confirm when the host is off, because %w", err)
	}
	for _, c := range all {
		if c.state() == "Off" || c.state() == "On" && !c.shared() {
			return nil
		}
	}
	return ErrNoChassis
}
