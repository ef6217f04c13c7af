package sections

import (
	"context"
	"errors"
	"fmt"
	"io"
	"strings"

	"github.com/tripod-cluster/tripod/internal/hostapi"
)

// Changes is what it takes to make the site equal to a file.
type Changes struct {
	// Steps must run in their order, and none after one that has failed.
	Steps []Step
	// Waiting says what the leader will do once more hosts have joined. A step stores that work, unless it is stored already.
	Waiting []string
	// Notes describe what the site has and the file lacks, if a file never removes it. Each has the command that does.
	Notes []string
	// Warnings describe changes that are possible, but probably a mistake.
	Warnings []string
}

// Drift reports whether the site differs from the file in a way that applying the file resolves.
func (c Changes) Drift() bool { return len(c.Steps)+len(c.Waiting) > 0 }

// Step is one operation.
type Step struct {
	// Key is the dotted key that the step applies, such as dns or storage.ceph.disks.server1.
	Key string
	// Description is a phrase in the imperative, with the old and the new value.
	Description string
	// Effects says in whole sentences what a disruptive step does.
	Effects string
	// Removes names the entries that the step removes.
	Removes []string
	// Restarts is set if the step restarts the peers.
	Restarts bool
	// Check is the dry run, as far as that is possible before the earlier steps have run. It may ask nodes. It is never nil.
	Check func(ctx context.Context) error
	// Run returns when the operation has finished or ctx has ended, and writes its progress to out. After an error that
	// wraps ErrUnverified, the later steps may still run.
	Run func(ctx context.Context, out io.Writer) error
}

// ErrUnverified means that a step has stored its change, but a part of it has failed or is not verified.
var ErrUnverified = errors.New("the change is stored, but not verified")

// Plan changes nothing. dir is the base of relative paths in want. If want has a change that is impossible, the error is
// like that of Validate. What needs hosts that have not joined is deferred by a step, so a new site needs only Plan too.
func Plan(ctx context.Context, admin hostapi.Target, want Sections, dir string) (Changes, error) {
	if err := want.Validate(); err != nil {
		return Changes{}, err
	}
	have, err := observe(ctx, admin, want)
	if err != nil {
		return Changes{}, err
	}
	p := planner{admin: admin, have: have}
	// The quick changes come first, and a pool may have to leave the addresses into which the pod network grows. Fencing is
	// armed after the restarts. Ceph takes longest, and restarts noded.
	p.planUnfinishedRollouts()
	p.planDNS(want.DNS)
	p.planPools(want.AddressPools)
	p.planNetwork(want.Network)
	p.planSecurity(want.Security)
	p.planFencing(want.Fencing)
	p.planStorage(want.Storage, dir)
	if err := errors.Join(p.refusals...); err != nil {
		return Changes{}, err
	}
	p.warnOfUsedAddresses(ctx, want.AddressPools)
	return p.Changes, nil
}

// planner compares a site's state with valid sections. Only the steps that it adds call admin.
type planner struct {
	Changes
	admin    hostapi.Target
	have     state
	refusals keyErrors
}

func (p *planner) add(s Step) {
	if s.Check == nil {
		s.Check = noCheck
	}
	p.Steps = append(p.Steps, s)
}

// addRequest adds a step whose dry run and change are the same idempotent request. await may be nil.
func (p *planner) addRequest(s Step, send, await runFunc) {
	if s.Check == nil {
		s.Check = func(ctx context.Context) error { return send(hostapi.WithDryRun(ctx), io.Discard) }
	}
	s.Run = func(ctx context.Context, out io.Writer) error {
		if err := persist(ctx, p.admin, out, send); err != nil || await == nil {
			return err
		}
		return await(ctx, out)
	}
	p.add(s)
}

func (p *planner) notef(key, format string, args ...any) {
	p.Notes = append(p.Notes, key+": "+fmt.Sprintf(format, args...))
}

// keyErrors collects errors that begin with a dotted key.
type keyErrors []error

// add ignores nil.
func (e *keyErrors) add(key string, err error) {
	if err != nil {
		*e = append(*e, fmt.Errorf("%s: %w", key, err))
	}
}

func (e *keyErrors) addf(key, format string, args ...any) { e.add(key, fmt.Errorf(format, args...)) }

// list writes values for a description.
func list(values []string) string {
	if len(values) == 0 {
		return None
	}
	return strings.Join(values, ", ")
}

func prefixed(prefix string, names []string) (all []string) {
	for _, name := range names {
		all = append(all, prefix+name)
	}
	return all
}

// differences describes the keys of a section that change.
type differences []string

func (d *differences) compare(name, from, to string) {
	if from != to {
		*d = append(*d, fmt.Sprintf("%s from %s to %s", name, from, to))
	}
}

func (d differences) String() string { return strings.Join(d, "; ") }
