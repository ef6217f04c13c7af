package enroll

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"net/url"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/tripod-cluster/tripod/api/peer"
	"github.com/tripod-cluster/tripod/api/preflight"
	"github.com/tripod-cluster/tripod/api/sitebackup"
	"github.com/tripod-cluster/tripod/controlplane/clusterversion"
	"github.com/tripod-cluster/tripod/controlplane/storespace"
	"github.com/tripod-cluster/tripod/etcdapi/etcddb"
	"github.com/tripod-cluster/tripod/features/diagnostics/peer/timeline"
	"github.com/tripod-cluster/tripod/internal/heap"
	"github.com/tripod-cluster/tripod/internal/host/delay"
	"github.com/tripod-cluster/tripod/internal/records"
	"github.com/tripod-cluster/tripod/raftfsm"
	"github.com/tripod-cluster/tripod/store"
)

// Revision says how the revision of the store goes on in a new cluster.
type Revision struct {
	// Bump is added to it, so that no client sees it go back.
	Bump int64
	// MarkCompacted forgets the history before it, so that watches and caches of
	// clients start anew.
	MarkCompacted bool
}

// RestoreOptions are the arguments of `controld snapshot restore`.
type RestoreOptions struct {
	Config        peer.Config
	Path          string // of the snapshot
	SkipHashCheck bool
	Unwrap        etcddb.Unwrap // decrypts and authenticates it; nil for a plain file that is trusted
	Revision      Revision
	Place         Place
	// RecoveryKey is the text of the cluster's key: with it a host that is no peer becomes
	// one of the cluster in the snapshot, called Name or as the configuration says.
	// ConfigPath is where Config was read.
	RecoveryKey, Name, ConfigPath string
	// Alone restores for a drill, on a spare host: nobody else notices.
	Alone bool
	// DiscardUnreadableSecrets omits the encrypted objects whose key is lost, instead of refusing.
	DiscardUnreadableSecrets bool
	// RollBackSecurity returns the security settings, RBAC, ServiceAccounts and Pod Security labels to the snapshot.
	RollBackSecurity bool
	// Yes does it; else it is only said what would be done.
	Yes bool
	// DryRun only prints the plan, and succeeds.
	DryRun bool
	Out    io.Writer
	// BackupSet, if set, is the set that the snapshot belongs to. The old hosts then count as lost, and their volumes are
	// filled from the set.
	BackupSet *sitebackup.Set
	// CheckSettings gets the Kubernetes version of the snapshot.
	CheckSettings SettingsCheck
	// Amend, if set, is called unless this is a drill.
	Amend AmendFunc
	// ReadLiveState, if set, reads a Raft directory without changing or locking it. Without Yes, the restore then runs
	// in memory, including Amend, and prints its effects.
	ReadLiveState func(dir string) (*raftfsm.Offline, error)
	// Preview, if set, is called before anything is changed, also without Yes, unless this is a drill. It tells the
	// operator more about the effects of restoring state, which it must not change.
	Preview func(ctx context.Context, state *store.Store, encryptionConfig string, out io.Writer)
}

// AmendFunc edits the state with which a new cluster begins, before anything serves it. replaced is this host's state
// before the restore, or nil. encryptionConfig is the path of the keys of encryption at rest, or empty. It returns false if it has
// reported a failure to out.
type AmendFunc func(ctx context.Context, state, replaced *store.Store, encryptionConfig string, out io.Writer) (complete bool)

// ErrIncomplete means that the new cluster runs, but that a step failed which protects it from the effects of the rollback.
var ErrIncomplete = errors.New("the cluster is running, but some of its state could not be checked or kept: act on the warnings above")

// ErrNotConfirmed is returned when nothing was changed as nobody confirmed it.
var ErrNotConfirmed = errUnchanged

var errUnchanged = errors.New("nothing was changed")

// unconfirmedResult ends a command that has only printed its plan.
func unconfirmedResult(dryRun bool) error {
	if dryRun {
		return nil
	}
	return fmt.Errorf("%w: run it with --yes", ErrNotConfirmed)
}

// Restore makes the peer on this host the first of a new cluster that holds what a
// snapshot does, and returns when it serves. The other peers of the cluster that is
// replaced follow by themselves when the new one meets them. The snapshot is read
// and checked before anything is touched. The cluster also serves after ErrIncomplete.
func Restore(ctx context.Context, o RestoreOptions) error {
	if err := asRoot(); err != nil {
		return err
	}
	s, info, err := o.read()
	if err != nil {
		return err
	}
	r, err := o.resolveTarget(s)
	if err != nil {
		return err
	}
	svc, err := openService(ctx)
	if err != nil {
		return err
	}
	defer svc.close()
	active, err := svc.active(ctx)
	if err != nil {
		return err
	}
	switch {
	case o.Alone:
		if err := o.isolateForDrill(&r, active); err != nil {
			return err
		}
	case r.id.Alone:
		return errors.New("this host is running a test restore: end it with `controld reset --yes`, or pass --alone for another test restore")
	}
	if r.isNewHost {
		if err := checkHost(o.Config, active, nil, o.Out); err != nil {
			return err
		}
	}
	if err := s.Rebase(o.Revision.Bump, o.Revision.MarkCompacted); err != nil {
		return err
	}
	say := func(format string, a ...any) { fmt.Fprintf(o.Out, format, a...) }
	if r.id, err = o.Place.resolveAddresses(o.Config, r.id, say); err != nil {
		return err
	}
	if err := checkKeptFiles(o.Config.StateDir, r.id, preflight.MachineID("")); err != nil {
		return err
	}
	ctx, cancel := context.WithCancel(ctx)
	defer cancel() // releases the keys
	keys, err := o.loadKeys(ctx, s, r, active)
	if err != nil {
		return err
	}
	if err := o.keepSecretsReadable(ctx, s, keys, say); err != nil {
		return err
	}
	if v := r.id.Cluster.VIP; v != "" && (r.isNewHost || o.Place.VIP != "") {
		if err := vipFree(ctx, v); err != nil {
			return fmt.Errorf("%w, with --vip; if the original cluster still holds this virtual IP, use --alone for a test restore", err)
		}
	}
	led := svc.leader(ctx, o.Config, o.Out) != ""
	o.announce(info, s.Revision(), r, led, say)
	hasVolumes := true
	if o.BackupSet != nil && !o.Alone {
		if hasVolumes, err = o.replaceHosts(ctx, s, keys.Keyring, say); err != nil {
			return err
		}
		info.Origin.Members = nil // No old peer is expected to join.
	}
	if o.Preview != nil && !o.Alone {
		o.Preview(ctx, s, keys.Active.Path, o.Out)
	}
	if o.DryRun || !o.Yes {
		if o.ReadLiveState == nil {
			_, err = o.keepSecuritySettings(s, nil, say)
		} else {
			_, err = o.prepareState(ctx, s, o.readReplacedForPreview(r, say), info.Revision, r, keys, say)
		}
		if err != nil {
			return err
		}
		return unconfirmedResult(o.DryRun)
	}
	cluster := raftfsm.NewClusterID()
	if led && !o.Alone {
		if err := peer.NewAdmin(peer.AdminSocket).Agree(ctx, fmt.Sprintf("%016x", cluster)); err != nil {
			return fmt.Errorf("%w; %w: try again, or stop controld on this host and restore without the others' consent", err, errUnchanged)
		}
	}
	if err := svc.halt(ctx, o.Out); err != nil {
		return err
	}
	again := svc.again(ctx, o.Config, active, o.Out)
	if err := r.installPeerIDAndCAs(o.Config); err != nil {
		return again(err)
	}
	if err := o.installEncryptionConfig(keys.activeConfig, say); err != nil {
		return again(err)
	}
	old := o.readReplaced(r, info, say)
	complete, err := o.prepareState(ctx, s, old.Store, info.Revision, r, keys, say)
	if err != nil {
		return again(err)
	}
	if o.BackupSet != nil && !o.Alone {
		hasManifests := o.saveApplicationManifests(ctx, s, keys.Keyring, say)
		complete = complete && hasVolumes && hasManifests
	}
	held := raftfsm.Contained{Cluster: info.Origin.Cluster, Index: info.Origin.Index}
	n := old.Successor(held, led)
	n.ID = cluster
	if err := begin(ctx, svc, o.Config, r.id, old, n, s, o.Out, again); err != nil {
		return err
	}
	if err := timeline.Append(o.Config.StateDir, timeline.KindRestore, "cluster", "The cluster was restored from snapshot "+filepath.Base(o.Path)); err != nil {
		say("warning: the restore succeeded, but is missing from the timeline: %v\n", err)
	}
	if !complete {
		return ErrIncomplete
	}
	return nil
}

// subject names the snapshot for the operator. That of a backup set is in a temporary file.
func (o *RestoreOptions) subject() string {
	if o.BackupSet != nil {
		return "backup set " + o.BackupSet.ID
	}
	return o.Path
}

// read loads and checks the snapshot.
func (o *RestoreOptions) read() (*store.Store, etcddb.Info, error) {
	s, info, err := etcddb.Read(o.Path, etcddb.Options{SkipHashCheck: o.SkipHashCheck, Unwrap: o.Unwrap})
	if err != nil {
		return s, info, err
	}
	if info.Keys == 0 {
		return s, info, fmt.Errorf("%s: %w", o.subject(), etcddb.ErrEmpty)
	}
	if err := o.checkVersion(records.Store{Local: s}); err != nil {
		return s, info, fmt.Errorf("cannot restore %s: %w", o.subject(), err)
	}
	if err := storespace.CheckStart(s, int64(heap.MemoryCapacity())); err != nil {
		return s, info, fmt.Errorf("cannot restore %s: %w", o.subject(), err)
	}
	return s, info, nil
}

// announce says what is in the snapshot, and what a restore does with it.
func (o *RestoreOptions) announce(info etcddb.Info, revision int64, r restoreTarget, led bool, say func(string, ...any)) {
	say("%s holds %d keys at revision %d", o.subject(), info.Keys, info.Revision)
	if !info.Origin.Taken.IsZero() {
		say(", taken at %s", info.Origin.Taken.UTC().Format("2006-01-02 15:04:05Z"))
	}
	say(".\n")
	switch {
	case o.Alone:
		say("This is a test restore on %s alone. It contacts no other peer or node, has no virtual IP, uploads no snapshots,\ncalls no webhooks, and runs neither the scheduler nor the controllers.\n", r.id.Name)
	case r.isNewHost:
		say("This host becomes %s, the first peer of a new cluster with the snapshot's data, at revision %d. The cluster keeps\nthe CAs, networks and virtual IP of the snapshot.\n", r.id.Name, revision)
	default:
		say("A restore replaces this host's cluster with a new one that has the snapshot's data, at revision %d, and %s as its first peer.\nEverything written since the snapshot will be lost. %s\n", revision, r.id.Name, others(led))
	}
	if info.LeasesMissing > 0 {
		say("%d keys refer to a lease that is not in the snapshot; they are restored without a lease.\n", info.LeasesMissing)
	}
}

// electionTime is how long a cluster that lives may be without a leader, on slow disks too.
func electionTime(c peer.Config) time.Duration {
	return max(20*time.Second, 8*time.Duration(c.ElectionTimeout))
}

// leader names the leader of the cluster of this host's peer, which can agree to be replaced,
// or has nothing to recover; empty where controld does not run, or there is none.
func (s *service) leader(ctx context.Context, c peer.Config, out io.Writer) string {
	if s.hasStopped(ctx) {
		return ""
	}
	return awaitLeader(ctx, electionTime(c), out, func(ctx context.Context) (string, error) {
		st, err := peer.NewAdmin(peer.AdminSocket).Status(ctx)
		return st.Leader, err
	})
}

// awaitLeader asks until there is a leader, for as long as an election may take: a cluster
// must not be taken for dead in the moment between two leaders, nor by a peer that is busy.
func awaitLeader(ctx context.Context, within time.Duration, out io.Writer, ask func(context.Context) (string, error)) string {
	ctx, cancel := context.WithTimeout(ctx, within)
	defer cancel()
	for said := false; ; said = true {
		if l, err := ask(ctx); err == nil && l != "" {
			return l
		}
		if !said {
			fmt.Fprintf(out, "no leader is known: waiting up to %v for an election\n", within)
		}
		if !delay.Sleep(ctx, 500*time.Millisecond) {
			return ""
		}
	}
}

// others says what the other peers do about a restore.
func others(led bool) string {
	if led {
		return "The other peers set their data aside and join the new cluster automatically."
	}
	return "The current cluster cannot agree to the restore, because controld is not running on this host or has no leader.\nA peer that has lost its data, or has nothing newer than the snapshot, joins the new cluster automatically.\nThe others keep their data until you run `controld follow` on them. While they have a quorum, this host does not serve."
}

// RecoverOptions are the arguments of `controld recover`.
type RecoverOptions struct {
	Config         peer.Config
	Revision       Revision
	AcceptDataLoss bool
	Out            io.Writer
	Amend          AmendFunc // may be nil
	// DryRun only prints the plan, and does not stop controld. It needs ReadLiveState, as in RestoreOptions.
	DryRun        bool
	ReadLiveState func(dir string) (*raftfsm.Offline, error)
}

// Recover makes the peer on this host, which has lost the majority of its cluster,
// the first of a new cluster that holds what this peer does.
func Recover(ctx context.Context, o RecoverOptions) error {
	id, err := asPeer(o.Config)
	if err != nil {
		return err
	}
	svc, err := openService(ctx)
	if err != nil {
		return err
	}
	defer svc.close()
	if id, err = (Place{}).resolveAddresses(o.Config, id, func(format string, a ...any) { fmt.Fprintf(o.Out, format, a...) }); err != nil {
		return err
	}
	if err := checkKeptFiles(o.Config.StateDir, id, preflight.MachineID("")); err != nil {
		return err
	}
	running, err := svc.active(ctx)
	if err != nil {
		return err
	}
	if running {
		if l := svc.leader(ctx, o.Config, o.Out); l != "" {
			return fmt.Errorf("the cluster has a leader, %s: there is nothing to recover; use `controld member replace` to replace a lost peer", l)
		}
	}
	if o.DryRun {
		return o.preview(ctx)
	}
	if running {
		if err := svc.halt(ctx, o.Out); err != nil {
			return err
		}
	}
	again := svc.again(ctx, o.Config, running, o.Out)
	old, err := raftfsm.ReadOffline(raftDir(o.Config), nil)
	if err != nil {
		return again(err)
	}
	fmt.Fprint(o.Out, RecoverNotice(old))
	if err := clusterversion.Check(records.Store{Local: old.Store}); err != nil {
		return again(err)
	}
	if err := checkQuorumLost(ctx, old, electionTime(o.Config), o.Out, otherPeersStatusFunc(o.Config, old)); err != nil {
		return again(err)
	}
	if !o.AcceptDataLoss {
		return again(fmt.Errorf("%w: compare the remaining peers, then run it with --accept-data-loss on the one with the newest data", ErrNotConfirmed))
	}
	if err := old.Store.Rebase(o.Revision.Bump, o.Revision.MarkCompacted); err != nil {
		return again(err)
	}
	complete := o.Amend == nil || o.Amend(ctx, old.Store, nil, o.Config.EncryptionConfig, o.Out)
	if err := begin(ctx, svc, o.Config, id, old, old.Successor(old.Held(), false), old.Store, o.Out, again); err != nil {
		return err
	}
	if !complete {
		return ErrIncomplete
	}
	return nil
}

// ErrNoLiveState means that the dry run of a recovery failed, for example for lack of memory. A recovery needs no copy.
var ErrNoLiveState = errors.New("cannot read a copy of this peer's data")

func (o RecoverOptions) preview(ctx context.Context) error {
	old, err := o.ReadLiveState(raftDir(o.Config))
	if err != nil {
		return fmt.Errorf("%w: %w; `controld recover </dev/null` stops controld briefly to show which writes a recovery may lose", ErrNoLiveState, err)
	}
	fmt.Fprint(o.Out, RecoverNotice(old))
	if err := clusterversion.Check(records.Store{Local: old.Store}); err != nil {
		return err
	}
	return checkQuorumLost(ctx, old, electionTime(o.Config), o.Out, otherPeersStatusFunc(o.Config, old))
}

// RecoverNotice says what a recovery from this state may lose.
func RecoverNotice(o *raftfsm.Offline) string {
	var b strings.Builder
	fmt.Fprintf(&b, "This peer holds revision %d; its last entry is %d of term %d.\nThe members are:\n", o.Store.Revision(), o.LastIndex, o.LastTerm)
	for _, m := range o.Members {
		what := "votes"
		if !m.Voter {
			what = "does not vote"
		}
		if m.ID == o.ID {
			what += ", this peer"
		}
		fmt.Fprintf(&b, "  %s (%s) %s\n", m.Name, m.PeerAddr, what)
	}
	fmt.Fprintf(&b, "Writes that the other peers acknowledged and this peer never received are lost permanently. Run\n`controld recover` on every remaining peer, and recover the one whose last entry has the highest\nterm, and then the highest number. A peer that comes back later joins automatically if it has no\nnewer data. Otherwise it keeps its data until an operator decides.\n")
	return b.String()
}

// asPeer returns the identity of this host.
func asPeer(c peer.Config) (peer.Identity, error) {
	if err := asRoot(); err != nil {
		return peer.Identity{}, err
	}
	return peer.ReadIdentity(c.StateDir)
}

func asRoot() error {
	if os.Geteuid() != 0 {
		return errors.New("this replaces the data of the service: run it as root")
	}
	return nil
}

func raftDir(c peer.Config) string { return filepath.Join(c.StateDir, "raft") }

// fromOrigin is what a snapshot says of the cluster that it was taken from. An etcd
// server's is not one whose peers could follow.
func fromOrigin(o etcddb.Origin) *raftfsm.Offline {
	out := &raftfsm.Offline{Cluster: o.Cluster, Replaced: o.Replaced}
	if o.Cluster == 0 {
		return out
	}
	for _, m := range o.Members {
		if len(m.PeerURLs) == 0 {
			continue
		}
		if u, err := url.Parse(m.PeerURLs[0]); err == nil && u.Host != "" {
			out.Members = append(out.Members, raftfsm.Member{ID: raftfsm.PeerID(m.ID), Name: m.Name, PeerAddr: u.Host, ClientURLs: m.ClientURLs})
		}
	}
	for _, id := range o.Removed {
		out.Removed = append(out.Removed, raftfsm.PeerID(id))
	}
	return out
}

// newCluster adds to n, which takes the place of old, this peer as its first and the others.
func newCluster(c peer.Config, id peer.Identity, old *raftfsm.Offline, n raftfsm.NewCluster) (raftfsm.NewCluster, error) {
	rid, err := raftfsm.ParsePeerID(id.ID)
	if err != nil {
		return raftfsm.NewCluster{}, fmt.Errorf("identity: %w", err)
	}
	at := func(port int) string { return net.JoinHostPort(id.Address, strconv.Itoa(port)) }
	n.Self = raftfsm.Member{ID: rid, Name: id.Name, PeerAddr: at(c.PeerPort), ClientURLs: []string{"https://" + at(c.EtcdPort)}, APIURLs: []string{"https://" + at(c.APIPort)}}
	for _, m := range slices.Concat(old.Members, old.Expected) {
		known := slices.ContainsFunc(n.Expected, func(o raftfsm.Member) bool { return o.ID == m.ID })
		if !known && m.ID != rid && m.Name != id.Name && m.PeerAddr != n.Self.PeerAddr && m.Name != "" && !slices.Contains(old.Removed, m.ID) {
			n.Expected = append(n.Expected, m)
		}
	}
	return n, nil
}

// begin writes the new cluster's state and starts the peer. Where that state cannot be written,
// again has the peer go on as it was.
func begin(ctx context.Context, svc *service, c peer.Config, id peer.Identity, old *raftfsm.Offline, n raftfsm.NewCluster, s *store.Store, out io.Writer, again func(error) error) error {
	n, err := newCluster(c, id, old, n)
	if err != nil {
		return again(err)
	}
	sn := s.Snapshot()
	defer sn.Close()
	n.State = sn
	cluster, err := raftfsm.BeginCluster(raftDir(c), n, nil)
	if err != nil {
		return again(err)
	}
	if err := installIdentity(c, id, cluster); err != nil {
		return again(err)
	}
	if err := own(c.StateDir); err != nil {
		return err
	}
	if err := svc.start(ctx, out); err != nil {
		return err
	}
	if err := waitReady(ctx, out, svc); err != nil {
		return err
	}
	if err := refreshAdminKubeconfig(ctx, c, id, out); err != nil {
		return err
	}
	fmt.Fprintf(out, "The new cluster, %016x, is running on this host.\n", cluster)
	for _, m := range n.Expected {
		fmt.Fprintf(out, "%s (%s) is expected to join once it is reachable.\n", m.Name, m.PeerAddr)
	}
	switch {
	case id.Alone:
		fmt.Fprintf(out, "Inspect it with kubectl --kubeconfig %s. `controld reset --yes` ends the test restore.\n", peer.AdminKubeconfig)
	case len(n.Expected) == 0:
		fmt.Fprintln(out, "No other peer is known. To add peers, run `controld join --reset` on their hosts, each with a token from `controld token --role peer`.")
	default:
		fmt.Fprintln(out, "`controld status` shows the peers. Remove a host that will not come back with `controld member remove`.")
	}
	aside, err := raftfsm.ListArchivedStates(raftDir(c))
	if err != nil {
		return err
	}
	for i, a := range aside {
		if i == 0 {
			fmt.Fprintln(out, "The replaced data on this host is kept until you delete it:")
		}
		fmt.Fprintf(out, "  %s (%d MiB, since %s)\n", a.Path, (a.Bytes+1<<20-1)>>20, a.Since.Local().Format("2006-01-02 15:04"))
	}
	return nil
}
