package bmc

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"path"
	"slices"
	"strings"

	"github.com/tripod-cluster/tripod/api/machine"
)

// resetAction is the #ComputerSystem.Reset action of DMTF's ComputerSystem schema.
type resetAction struct {
	Target     string
	Types      json.RawMessage `json:"ResetType@Redfish.AllowableValues"`
	ActionInfo string          `json:"@Redfish.ActionInfo"`
}

type resourceLink struct {
	Link string `json:"@odata.id"`
}

type redfishSession struct {
	client     *redfishClient
	systemLink string
	reset      *resetAction // nil before the first Read
	// chassisLinks are decoded only by VerifyOff, so that a malformed list does not prevent a power-on.
	chassisLinks json.RawMessage
}

// OpenRedfish finds the host among the BMC's systems.
func OpenRedfish(ctx context.Context, spec machine.Redfish, password string) (Session, error) {
	s := &redfishSession{client: newRedfishClient(spec, password)}
	if err := s.findSystem(ctx, spec.System); err != nil {
		s.Close()
		return nil, err
	}
	return s, nil
}

func (s *redfishSession) findSystem(ctx context.Context, id string) error {
	var systems struct{ Members []resourceLink }
	if err := s.client.get(ctx, "/redfish/v1/Systems", &systems); err != nil {
		return err
	}
	if len(systems.Members) == 0 {
		return fmt.Errorf("%w: it lists no system yet; if this lasts, restart the BMC", ErrBusy)
	}
	var ids []string
	for _, member := range systems.Members {
		if path.Base(member.Link) == id || id == "" && len(systems.Members) == 1 {
			s.systemLink = member.Link
			return nil
		}
		ids = append(ids, path.Base(member.Link))
	}
	return fmt.Errorf("%w: the BMC has the systems %.200q; set the Machine's spec.redfish.system to one of them", ErrRejected, strings.Join(ids, ", "))
}

func (s *redfishSession) Read(ctx context.Context) (Reading, error) {
	var system struct {
		UUID, PowerState string
		Links            struct{ Chassis json.RawMessage }
		Actions          struct {
			Reset resetAction `json:"#ComputerSystem.Reset"`
		}
	}
	if err := s.client.get(ctx, s.systemLink, &system); err != nil {
		return Reading{}, err
	}
	s.reset, s.chassisLinks = &system.Actions.Reset, system.Links.Chassis
	switch strings.TrimSpace(system.PowerState) {
	case "Off":
		return Reading{machine.PowerOff, system.UUID}, nil
	case "On", "Paused":
		return Reading{machine.PowerOn, system.UUID}, nil
	case "PoweringOn", "PoweringOff", "Reset":
		return Reading{machine.PowerChanging, system.UUID}, nil
	}
	return Reading{}, fmt.Errorf("the BMC reports the unknown power state %.40q: if this lasts, restart the BMC or use IPMI", system.PowerState)
}

func (s *redfishSession) Send(ctx context.Context, command Command) error {
	if s.reset == nil {
		if _, err := s.Read(ctx); err != nil {
			return err
		}
	}
	resetType, err := chooseResetType(command, s.allowedResetTypes(ctx))
	if err != nil {
		return err
	}
	target := cmp.Or(s.reset.Target, strings.TrimSuffix(s.systemLink, "/")+"/Actions/ComputerSystem.Reset")
	_, err = s.client.do(ctx, http.MethodPost, target, fmt.Appendf(nil, `{"ResetType":%q}`, resetType))
	if errors.Is(err, ErrBusy) || errors.Is(err, ErrRejected) {
		// iLO and iDRAC report an error if the host already has the requested state.
		wanted := machine.PowerOff
		if command == On {
			wanted = machine.PowerOn
		}
		if reading, readErr := s.Read(ctx); readErr == nil && reading.Power == wanted {
			return nil
		}
	}
	return err
}

// allowedResetTypes returns nil if the list is missing or malformed, or if reading it needs a license.
func (s *redfishSession) allowedResetTypes(ctx context.Context) []string {
	var types []string
	if json.Unmarshal(s.reset.Types, &types) == nil && len(types) > 0 {
		return types
	}
	var info struct {
		Parameters []struct {
			Name            string
			AllowableValues []string
		}
	}
	if s.reset.ActionInfo == "" || s.client.get(ctx, s.reset.ActionInfo, &info) != nil {
		return nil
	}
	for _, parameter := range info.Parameters {
		if parameter.Name == "ResetType" {
			return parameter.AllowableValues
		}
	}
	return nil
}

// chooseResetType never returns PushPowerButton, which toggles the power, and never turns a shutdown into a power cut.
func chooseResetType(command Command, allowed []string) (string, error) {
	switch {
	case slices.Contains(allowed, string(command)):
	case command == On && slices.Contains(allowed, "ForceOn"):
		return "ForceOn", nil
	case command == Shutdown && slices.Contains(allowed, string(ForceOff)):
		return "", fmt.Errorf("%w: the BMC does not offer GracefulShutdown; use IPMI, or cut the power with --hard", ErrRejected)
	}
	return string(command), nil // If the list is implausible, the BMC decides.
}

func (s *redfishSession) Close() { s.client.transport.CloseIdleConnections() }
