package sitefile

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"math"
	"net/http"
	"net/url"
	"slices"
	"strings"
	"syscall"
	"time"

	"github.com/tripod-cluster/tripod/api/peer"
	"github.com/tripod-cluster/tripod/api/siteconfig"
	"github.com/tripod-cluster/tripod/features/siteconfig/nodesettings"
	"github.com/tripod-cluster/tripod/features/siteconfig/sections"
	"github.com/tripod-cluster/tripod/internal/hostapi"
)

// Outcome is the result of applying a file.
type Outcome struct {
	Changed bool `json:"changed"`
	Report
	// UnreachablePeers apply the settings when they return.
	UnreachablePeers []string `json:"unreachablePeers,omitempty"`
}

// Apply stores the settings and waits until the peers run with them, also for a change that an earlier run has stored.
// It then runs the operations of the sections. These come last, because the daemon refuses some of them while peers
// restart. Progress goes to out. An error that wraps sections.ErrUnverified means that all steps have run.
func (p *Plan) Apply(ctx context.Context, out io.Writer) (Outcome, error) {
	outcome := Outcome{Changed: len(p.Differences) > 0, Report: p.Report}
	var change siteconfig.Change
	// The request is sent even without a difference, because it clears the warning about a change that was taken back.
	err := Retry(ctx, out, func() error {
		settings, err := p.settingsToStore(ctx)
		if err != nil {
			return err
		}
		change, err = hostapi.Call(ctx, p.admin, siteconfig.ChangeRoute, settings)
		return p.desired.locateAnswer(err)
	})
	if err != nil {
		return outcome, err
	}
	outcome.Changed = outcome.Changed || len(change.Keys) > 0
	if outcome.UnreachablePeers, err = awaitPeers(ctx, p.admin, change.Generation, out); err != nil {
		return outcome, err
	}
	for _, name := range outcome.UnreachablePeers {
		fmt.Fprintf(out, "The peer %s is unreachable. It applies the settings when it returns.\n", name)
	}
	var unverified []error
	for i, step := range p.steps {
		fmt.Fprintf(out, "[%d/%d] %s: %s\n", i+1, len(p.steps), step.Key, step.Description)
		err := withKey(step.Key, step.Run(ctx, out))
		if errors.Is(err, sections.ErrUnverified) {
			unverified = append(unverified, err)
		} else if err != nil {
			return outcome, fmt.Errorf("%w\nThe earlier changes remain, and the later steps have not run. Repeat the command to continue", err)
		}
	}
	if _, hasNodes := p.desired.Settings[siteconfig.NodesKey]; hasNodes {
		err := awaitNodes(ctx, p.admin, out)
		if unverified = append(unverified, err); err != nil && !errors.Is(err, sections.ErrUnverified) {
			return outcome, errors.New(errors.Join(unverified...).Error()) // This is a failure, whatever else is unverified.
		}
	}
	if err := p.verify(ctx, out); err != nil {
		return outcome, err
	}
	return outcome, errors.Join(unverified...)
}

// settingsToStore reads again what the section nodes leaves out, because it may have changed while the plan was shown.
func (p *Plan) settingsToStore(ctx context.Context) (siteconfig.Settings, error) {
	if _, hasNodes := p.desired.Settings[siteconfig.NodesKey]; !hasNodes {
		return p.desired.Settings, nil
	}
	site, err := readSite(ctx, p.admin)
	if err != nil {
		return nil, err
	}
	return p.desired.settingsFor(site.Settings)
}

// verify fails if something else, such as an apply on another peer, has replaced values of the file.
func (p *Plan) verify(ctx context.Context, out io.Writer) error {
	var keys []string
	err := Retry(ctx, out, func() (err error) {
		keys, err = p.replacedKeys(ctx)
		return err
	})
	switch {
	case err != nil:
		return fmt.Errorf("%w: read the settings again: %w: run `controld config diff`", sections.ErrUnverified, err)
	case len(keys) > 0:
		return fmt.Errorf("the site does not have the file's value of %s, because another change has replaced it during this command\n"+
			"Run `controld config diff` to see the values, and repeat the command if the file is right", strings.Join(keys, ", "))
	}
	return nil
}

func (p *Plan) replacedKeys(ctx context.Context) ([]string, error) {
	site, err := readSite(ctx, p.admin)
	if err != nil {
		return nil, err
	}
	settings, err := p.desired.settingsFor(site.Settings)
	if err != nil {
		return nil, err
	}
	keys := site.Settings.Changed(site.Settings.With(settings))
	if len(p.steps) == 0 {
		return keys, nil
	}
	// The other sections are operations, during which the daemon refuses a second one.
	want := p.desired.Sections
	changes, err := sections.Plan(ctx, p.admin, sections.Sections{DNS: want.DNS, AddressPools: want.AddressPools, Fencing: want.Fencing}, p.desired.input.Dir)
	for _, step := range changes.Steps {
		keys = append(keys, step.Key)
	}
	return keys, err
}

// nodePatience is how long the wait continues while no further node answers. It covers a node's random delay, a restart
// that fails, and the restart with the previous values.
const nodePatience = 2 * time.Minute

// awaitNodes returns when every Ready node has applied or refused its settings, also those that an earlier run has stored.
func awaitNodes(ctx context.Context, admin hostapi.Target, out io.Writer) error {
	w, awaited := newWaiter(out), map[string]bool{}
	fewest, lastAnswer := math.MaxInt, time.Now()
	for {
		var progress nodesettings.Progress
		err := Retry(ctx, out, func() (err error) {
			progress, err = hostapi.Call(ctx, admin, nodesettings.ProgressRoute, hostapi.None{})
			return err
		})
		if err != nil {
			return fmt.Errorf("the file is applied, but it is unknown whether the nodes accept their settings: %w", err)
		}
		for _, node := range progress.Pending {
			awaited[node] = true
		}
		// The new values may be the reason why a node is no longer Ready.
		lost := slices.DeleteFunc(slices.Clone(progress.Offline), func(node string) bool { return !awaited[node] })
		silent := slices.Concat(progress.Pending, lost)
		if len(silent) < fewest {
			fewest, lastAnswer = len(silent), time.Now()
		}
		if len(silent) > 0 && time.Since(lastAnswer) < nodePatience && w.pause(ctx, "the nodes to apply their settings") {
			continue
		}
		if err := progress.Conclude(out); err != nil || len(silent) == 0 {
			return err
		}
		return fmt.Errorf("%s: %w: there is no answer from %s: see `controld status`, upgrade any node that runs 0.2.0, and repeat the command",
			siteconfig.NodesKey, sections.ErrUnverified, peer.SummarizeHosts(silent))
	}
}

// awaitPeers returns when every peer has applied a generation of the settings, except those that it returns.
func awaitPeers(ctx context.Context, admin hostapi.Target, generation int64, out io.Writer) (unreachable []string, _ error) {
	w := newWaiter(out)
	var reasons []string // They are from the last answer, because the last poll may get none.
	for {
		progress, err := readProgress(ctx, admin)
		if err == nil {
			reasons = peerReasons(progress)
		}
		if f := progress.Failure; f != nil && f.Generation > generation {
			return nil, fmt.Errorf("the change of %s was taken back, because the peer %s did not serve with it: %s\nCorrect the file, and apply it again",
				strings.Join(f.Keys, ", "), f.Peer, f.Reason)
		}
		pending, unreachable := pendingPeers(progress)
		switch {
		case err != nil && ctx.Err() != nil:
			pending = w.state
		case err != nil:
			pending = awaitedAfter(err)
		case progress.Generation < generation:
			pending = "this peer to see the change"
		case pending == "":
			return unreachable, nil
		}
		if !w.pause(ctx, pending) {
			return nil, fmt.Errorf("stopped waiting for %s: %w\n%sThe settings are stored, and the peers continue to apply them. Repeat the command to wait for them, and to apply the rest of the file",
				cmp.Or(pending, "the peers"), context.Cause(ctx), strings.Join(reasons, ""))
		}
	}
}

// peerReasons returns a line for each reason why a peer has not applied the settings.
func peerReasons(progress siteconfig.Progress) (lines []string) {
	for _, p := range progress.Peers {
		for _, reason := range []string{p.Problem, p.Waiting} {
			if reason != "" && !p.Applied {
				lines = append(lines, fmt.Sprintf("  peer %s: %s\n", p.Name, reason))
			}
		}
	}
	return lines
}

// pollTimeout keeps a request that a lost leader never answers from using up the time.
const pollTimeout = 15 * time.Second

func readProgress(ctx context.Context, admin hostapi.Target) (siteconfig.Progress, error) {
	ctx, cancel := context.WithTimeout(ctx, pollTimeout)
	defer cancel()
	return hostapi.Call(ctx, admin, siteconfig.ProgressRoute, hostapi.None{})
}

// pendingPeers describes what remains to wait for. A restarting peer is unreachable too, but its change may still fail.
func pendingPeers(progress siteconfig.Progress) (pending string, unreachable []string) {
	var parts []string
	for _, p := range progress.Peers {
		switch {
		case p.Applied:
		case p.Restarting:
			parts = append(parts, p.Name+" (restarting)")
		case !p.Reachable:
			unreachable = append(unreachable, p.Name)
		case p.Problem != "" || p.Waiting != "":
			parts = append(parts, fmt.Sprintf("%s (%s)", p.Name, cmp.Or(p.Problem, p.Waiting)))
		default:
			parts = append(parts, p.Name)
		}
	}
	return strings.Join(parts, ", "), unreachable
}

// Retry repeats a call while the local peer restarts or the cluster has no leader. When ctx ends, it returns the last error.
func Retry(ctx context.Context, out io.Writer, call func() error) error {
	w := newWaiter(out)
	for {
		err := call()
		status, isAnswer := errors.AsType[*hostapi.StatusError](err)
		isUnavailable := isAnswer && status.Code == http.StatusServiceUnavailable
		switch {
		case !isAway(err) && !isUnavailable:
			return err
		case w.pause(ctx, awaitedAfter(err)):
		case isCutOff(err):
			return errors.New("controld on this host is restarting: see `controld status`, and repeat the command")
		default:
			return err
		}
	}
}

// isAway reports whether a request got no complete answer.
func isAway(err error) bool {
	_, hasNoResponse := errors.AsType[*url.Error](err)
	return hasNoResponse || errors.Is(err, peer.ErrNotRunning) || isCutOff(err)
}

// isCutOff reports whether the daemon has closed the connection during a request, as it does when it restarts.
func isCutOff(err error) bool {
	return slices.ContainsFunc([]error{io.EOF, io.ErrUnexpectedEOF, syscall.ECONNRESET, syscall.EPIPE}, func(target error) bool { return errors.Is(err, target) })
}

// awaitedAfter says what a command waits for after a request has failed.
func awaitedAfter(err error) string {
	switch {
	case errors.Is(err, peer.ErrNotRunning):
		return "controld on this host to start"
	case isCutOff(err):
		return "controld on this host, which is restarting"
	}
	return "an answer from controld: " + err.Error()
}

// waiter paces polls: quickly at first, when a live change takes effect, and then more slowly.
type waiter struct {
	out          io.Writer
	began        time.Time
	state, shown string
}

// quietTime is how long a wait may take without a line of progress.
const quietTime = time.Second

func newWaiter(out io.Writer) *waiter { return &waiter{out: out, began: time.Now()} }

// pause prints a new state, and returns false if ctx ends before the next poll is due.
func (w *waiter) pause(ctx context.Context, state string) bool {
	elapsed := time.Since(w.began)
	w.state = state
	if elapsed > quietTime && state != w.shown && ctx.Err() == nil {
		w.shown = state
		fmt.Fprintln(w.out, "Waiting for", state)
	}
	select {
	case <-ctx.Done():
		return false
	case <-time.After(min(10*time.Millisecond+elapsed/10, 500*time.Millisecond)):
		return true
	}
}
