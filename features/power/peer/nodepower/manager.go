// Package nodepower gives every peer access to power control: for `controld node power`, `controld status` and fencing.
// The leader's machinepower controller carries out the requests.
package nodepower

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/tripod-cluster/tripod/api/machine"
	"github.com/tripod-cluster/tripod/controlplane/operations"
	"github.com/tripod-cluster/tripod/features/power"
)

const (
	// problemGrace keeps one failed poll of a BMC out of `controld status`.
	problemGrace      = 90 * time.Second
	maxListedProblems = 10
)

var errNoMachine = errors.New("there is no Machine")

// Manager has no state of its own.
type Manager struct {
	// Hosts returns an error until this peer's API server and Node cache are ready.
	Hosts      func() (*power.Hosts, error)
	Operations *operations.Registry
}

// ConfirmOff calls power.Hosts.ConfirmOff.
func (m *Manager) ConfirmOff(ctx context.Context, node string) (bool, error) {
	hosts, err := m.Hosts()
	if err != nil {
		return false, err
	}
	return hosts.ConfirmOff(ctx, node)
}

// Explain says in whole sentences why a host is on or off. It returns "" if it finds no Machine.
func (m *Manager) Explain(ctx context.Context, node string) string {
	_, found, err := m.find(ctx, node)
	if errors.Is(err, errNoMachine) {
		return ""
	}
	if err != nil {
		return "The power state is not known: " + err.Error() + "."
	}
	return explainMachine(found)
}

// explainMachine points out that the power is a stored reading, which after a restore is as old as the snapshot.
func explainMachine(m *machine.Machine) string {
	clause := m.Explain()
	if !m.Spec.HasBMC() || m.Status.Power == "" {
		return strings.ToUpper(clause[:1]) + clause[1:] + "."
	}
	return fmt.Sprintf("According to the last stored reading, %s. `controld node power status %s` asks the BMC now.", clause, m.Name)
}

// Problems returns the warnings about Machines for `controld status`, which reports a failing API server by other means.
func (m *Manager) Problems(ctx context.Context) ([]string, error) {
	hosts, err := m.Hosts()
	if err != nil {
		return nil, err
	}
	machines, err := hosts.Machines.List(ctx)
	if err != nil {
		return nil, err
	}
	return lastingProblems(machines, time.Now()), nil
}

func lastingProblems(machines []*machine.Machine, now time.Time) []string {
	var problems []string
	for _, m := range machines {
		if since := m.Status.ProblemSince; since != nil && now.Sub(since.Time).Abs() >= problemGrace {
			problems = append(problems, fmt.Sprintf("power control of Machine %s has not worked since %s: %s", m.Name, since.UTC().Format(time.RFC3339), m.Status.Problem))
		}
	}
	if more := len(problems) - maxListedProblems; more > 1 {
		problems = append(problems[:maxListedProblems], fmt.Sprintf("power control of %d more Machines does not work: see `kubectl get machines.tripod.dev`", more))
	}
	return problems
}
