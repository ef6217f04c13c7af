package peer

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"path/filepath"
	"slices"
	"sync"
	"time"

	"github.com/tripod-cluster/tripod/features/notify"
	"github.com/tripod-cluster/tripod/internal/host/atomicfile"
	"github.com/tripod-cluster/tripod/internal/host/delay"
	"github.com/tripod-cluster/tripod/internal/host/inputlimit"
	"github.com/tripod-cluster/tripod/internal/hostapi"
	"github.com/tripod-cluster/tripod/raftfsm"
)

const (
	quorumFileName     = "notify-quorum.json"
	quorumFileFormat   = 1
	quorumPollInterval = 2 * time.Second
	// stableLeaderTime keeps a leader that is lost again at once from ending the report.
	stableLeaderTime = 15 * time.Second
)

// progressRoute tells a peer without a quorum whether this one has reported the loss.
var progressRoute = hostapi.Define[hostapi.None, notify.ReportProgress](hostapi.Spec{
	Method: "GET", Path: "/tripod/v1/notify/quorum", Listener: hostapi.PeerAPI, Caller: hostapi.Peers,
})

func (n *notifier) progress(context.Context) (progress notify.ReportProgress, _ error) {
	n.quorum.read(func(f *quorumFile) { progress = f.Progress() })
	return progress, nil
}

// quorumFile lets a peer end its report after a restart, and after `controld recover`.
type quorumFile struct {
	Format int `json:"format"`
	notify.QuorumReport
}

func (n *notifier) saveQuorumFile(_ context.Context, encoded json.RawMessage) error {
	return atomicfile.Write(filepath.Join(n.Config.StateDir, quorumFileName), bytes.NewReader(encoded), 0o600)
}

func (n *notifier) readQuorumFile() (quorumFile, error) {
	empty := quorumFile{Format: quorumFileFormat}
	content, err := inputlimit.File.ReadFile(filepath.Join(n.Config.StateDir, quorumFileName))
	if errors.Is(err, fs.ErrNotExist) {
		return empty, nil
	}
	if err != nil {
		return empty, err
	}
	var file quorumFile
	if err := json.Unmarshal(content, &file); err != nil {
		return empty, err
	}
	if file.Format != quorumFileFormat {
		return empty, fmt.Errorf("the format %d is unknown", file.Format)
	}
	return file, nil
}

func (n *notifier) servingSinceOr(fallback time.Time) time.Time {
	n.mu.Lock()
	defer n.mu.Unlock()
	return cmp.Or(n.servingSince, fallback)
}

func (n *notifier) setServingSince(t time.Time) {
	n.mu.Lock()
	defer n.mu.Unlock()
	if n.servingSince = t; t.IsZero() {
		n.startedPeers = nil
	}
}

func (n *notifier) addStartedPeer(name string) {
	n.mu.Lock()
	defer n.mu.Unlock()
	if !slices.Contains(n.startedPeers, name) {
		n.startedPeers = append(n.startedPeers, name)
	}
}

func (n *notifier) startedPeerNames() []string {
	n.mu.Lock()
	defer n.mu.Unlock()
	return slices.Clone(n.startedPeers)
}

// quorumWatcher follows this peer's knowledge of a leader.
type quorumWatcher struct {
	*notifier
	// lastLeader and lastWithout are when this peer last knew a leader, and none. Both begin at its start.
	lastLeader, lastWithout time.Time
	hadLeader               bool
	// answers has each other peer's last answer during the present loss, so that one failed call causes no second message.
	answers map[raftfsm.PeerID]notify.ReportProgress
}

func (n *notifier) watchQuorum(ctx context.Context) error {
	file, err := n.readQuorumFile()
	if err != nil {
		n.Log.Warn("ignoring an earlier report of a lost quorum", "file", quorumFileName, "err", err)
	}
	if err := n.quorum.load(file); err != nil {
		return err
	}
	var delivery sync.WaitGroup
	defer delivery.Wait()
	delivery.Go(func() { n.quorum.deliver(ctx, n.Log, n) })
	w := quorumWatcher{notifier: n, lastLeader: time.Now(), lastWithout: time.Now(), answers: map[raftfsm.PeerID]notify.ReportProgress{}}
	for failing := false; delay.Sleep(ctx, quorumPollInterval); {
		channels := n.channels()
		change := w.observe(ctx, channels)
		err := n.quorum.update(ctx, func(f *quorumFile) {
			change(&f.QuorumReport)
			f.Outbox.KeepChannels(channels)
			f.Outbox.KeepRecipients(n.recipients())
			f.Outbox.ForgetRefusals() // The leader reports a refusal, and has further mails that can end it.
		})
		if err != nil && !failing {
			n.Log.Warn("cannot save the report of a lost quorum; a restart may lose or repeat it", "err", err)
		}
		failing = err != nil
	}
	return nil
}

// observe returns the change of the report, so that the report is not locked while other peers are asked.
func (w *quorumWatcher) observe(ctx context.Context, channels []notify.Channel) func(*notify.QuorumReport) {
	now, unchanged := time.Now(), func(*notify.QuorumReport) {}
	leader, _ := w.Raft.Leader()
	if leader == 0 {
		if w.lastWithout = now; now.Sub(w.lastLeader) < notify.QuorumSettleTime {
			return unchanged
		}
		if w.setServingSince(time.Time{}); len(channels) == 0 {
			return unchanged
		}
		loss, mayReport := w.describeLoss(ctx, now, channels)
		if !mayReport {
			return unchanged
		}
		return func(r *notify.QuorumReport) { r.ObserveLoss(loss) }
	}
	clear(w.answers)
	if w.lastLeader, w.hadLeader = now, true; w.Readiness.Ready() {
		w.setServingSince(w.servingSinceOr(now))
	}
	for _, m := range w.Raft.Members() {
		if m.ID == leader {
			w.addStartedPeer(m.Name)
		}
	}
	var lost *notify.Message
	w.quorum.read(func(f *quorumFile) { lost = f.Lost })
	if lost == nil || now.Sub(w.lastWithout) < stableLeaderTime {
		return unchanged
	}
	wasCutOff := false
	for _, answer := range w.askPeers(ctx) {
		wasCutOff = wasCutOff || answer.ServingFor > now.Sub(lost.Time).Abs()
	}
	return func(r *notify.QuorumReport) { r.ObserveLeader(now, w.Identity.Name, wasCutOff) }
}

func (w *quorumWatcher) describeLoss(ctx context.Context, now time.Time, channels []notify.Channel) (loss notify.QuorumObservation, mayReport bool) {
	loss = notify.QuorumObservation{
		Now: now, Since: w.lastLeader, Site: w.site(), Self: w.Identity.Name, Silences: w.silencesOrNone(), Channels: channels,
	}
	status := w.Raft.Status(ctx)
	voters, isVoter := 0, false
	for _, p := range status.Peers {
		if !p.Member.Voter {
			continue
		}
		switch voters++; {
		case p.Member.ID == w.Raft.ID():
			isVoter = true
		case !p.Reachable:
			loss.Missing = append(loss.Missing, cmp.Or(p.Member.Name, p.Member.PeerAddr))
		case p.Member.ID < w.Raft.ID():
			loss.Earlier = append(loss.Earlier, w.askProgress(ctx, p.Member))
		default:
			loss.Later = append(loss.Later, w.askProgress(ctx, p.Member))
		}
	}
	work := w.readWork(ctx, func(name string) string { return name })
	loss.Expected = !w.hadLeader || work.AnyHost || work.Running && voters <= 2
	return loss, isVoter && !status.Removed && status.Leader == 0
}

// askProgress assumes that a peer that has never answered has sent nothing, because a second message is better than none.
func (w *quorumWatcher) askProgress(ctx context.Context, m raftfsm.Member) notify.ReportProgress {
	if len(m.APIURLs) == 0 {
		return notify.ReportProgress{}
	}
	ctx, cancel := context.WithTimeout(ctx, quorumPollInterval)
	defer cancel()
	if answer, err := hostapi.Call(ctx, hostapi.Endpoint{Client: w.Hosts.Peers, URL: m.APIURLs[0]}, progressRoute, hostapi.None{}); err == nil {
		w.answers[m.ID] = answer
	}
	return w.answers[m.ID]
}
