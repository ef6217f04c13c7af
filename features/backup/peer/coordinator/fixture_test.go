package coordinator

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"testing"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"

	"github.com/tripod-cluster/tripod/api/disks"
	"github.com/tripod-cluster/tripod/api/peer"
	"github.com/tripod-cluster/tripod/api/sitebackup"
	"github.com/tripod-cluster/tripod/features/backup/catalog"
	"github.com/tripod-cluster/tripod/features/backup/destination/destinationtest"
	"github.com/tripod-cluster/tripod/features/backup/gateway"
	"github.com/tripod-cluster/tripod/features/backup/restic"
	"github.com/tripod-cluster/tripod/internal/records"
	"github.com/tripod-cluster/tripod/raftfsm"
	"github.com/tripod-cluster/tripod/store"
)

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func wantEqual[T comparable](t *testing.T, what string, got, want T) {
	t.Helper()
	if got != want {
		t.Fatalf("%s: got %v, want %v", what, got, want)
	}
}

func wantText[T any](t *testing.T, got T, want string) {
	t.Helper()
	if text := fmt.Sprint(got); !strings.Contains(text, want) {
		t.Fatalf("got %s, want it to contain %q", text, want)
	}
}

func newRecords() records.Store {
	local := store.New(store.Options{})
	return records.Store{Local: local, Proposer: store.NewLocal(local)}
}

// newInventory has bound PVCs in the namespace shop on the node n1. Each name is also the UID, the PV and the handle.
func newInventory(names ...string) inventory {
	in := inventory{pvs: map[string]*corev1.PersistentVolume{}, namespaces: map[string]metav1.ObjectMeta{}, nodes: map[string]*corev1.Node{"n1": {}}}
	for _, name := range names {
		claim := corev1.PersistentVolumeClaim{ObjectMeta: metav1.ObjectMeta{Namespace: "shop", Name: name, UID: types.UID(name)}}
		claim.Spec.VolumeName = name
		pv := &corev1.PersistentVolume{}
		pv.Spec.ClaimRef, pv.Spec.CSI = &corev1.ObjectReference{UID: claim.UID}, &corev1.CSIPersistentVolumeSource{Driver: disks.Driver, VolumeHandle: name}
		pv.Spec.NodeAffinity = &corev1.VolumeNodeAffinity{Required: &corev1.NodeSelector{NodeSelectorTerms: []corev1.NodeSelectorTerm{{
			MatchExpressions: []corev1.NodeSelectorRequirement{{Key: disks.TopologyKey, Operator: corev1.NodeSelectorOpIn, Values: []string{"n1"}}},
		}}}}
		in.claims, in.pvs[name] = append(in.claims, claim), pv
	}
	return in
}

// fixture is a coordinator with a real store, destination and restic. It stands in for the API and for the node of one PVC.
type fixture struct {
	*coordinator
	catalog.Catalog
	t *testing.T
	// config is the result of settings.
	config  peer.Config
	program string
	// job replaces the node's work if it is set.
	job           func(context.Context) ([]sitebackup.VolumeResult, error)
	openErr       error
	missingSupply []string
	resign        func()
}

func newFixture(t *testing.T) *fixture {
	f := &fixture{t: t, Catalog: catalog.Catalog{Store: destinationtest.Directory(t), Password: catalog.NewPassword()}}
	open := func(context.Context, sitebackup.Access) (session, error) {
		return session{Catalog: f.Catalog, executor: f, destination: f.settings.destination()}, f.openErr
	}
	f.config = peer.Config{StateDir: t.TempDir(), BackupKeep: 1, BackupDirectory: peer.BackupDirectory{Peer: "a", Path: "/disk"}}
	current := settings(func() (peer.Config, <-chan struct{}) { return f.config, nil })
	runs, log := Runs{Records: newRecords(), ClusterID: func() uint64 { return 1 }, Destination: current.destination}, slog.New(slog.DiscardHandler)
	f.coordinator = &coordinator{
		settings: current, stateDir: f.config.StateDir, log: log, runs: runs, source: f, open: open, pruning: &sync.RWMutex{},
		summary:       &summary{settings: current, runs: runs, source: f, open: open, log: log, hasClaims: func() bool { return true }, hasSecondHost: func() (bool, error) { return true, nil }},
		openForBackup: func(ctx context.Context) (session, error) { return f.openForWriting(ctx) }, eraseReplacedCopies: func(context.Context) error { return nil },
		holds:   &Holds{runs: runs},
		members: func() []raftfsm.Member { return nil },
	}
	f.resign = f.tasks.open(t.Context())
	t.Cleanup(f.resign)
	return f
}

// newFixtureWithoutRestic is for runs that end before they write to the site repository.
func newFixtureWithoutRestic(t *testing.T) *fixture {
	f := newFixture(t)
	f.put("repositories/site-1/config", "config")
	return f
}

func (f *fixture) put(name, content string) {
	must(f.t, f.Store.Put(f.t.Context(), name, strings.NewReader(content), int64(len(content))))
}

func (*fixture) inventory(context.Context) (inventory, error)                  { return newInventory("data"), nil }
func (*fixture) nodesAndPods() (inventory, error)                              { return inventory{}, nil }
func (*fixture) stageHosts(context.Context, string) (map[string]string, error) { return nil, nil }

func (*fixture) claimUID(_ context.Context, claim sitebackup.Claim) (string, error) {
	return claim.Name, nil
}

func (f *fixture) stageState(_ context.Context, dir string, _ bool) ([]string, error) {
	return f.missingSupply, os.WriteFile(filepath.Join(dir, sitebackup.SiteSnapshotPath), []byte("state"), 0o600)
}

func (f *fixture) Restic(name string) restic.Repository {
	return restic.Repository{Program: f.program, Handler: gateway.New(f.Store, 0).Handler(name, sitebackup.ReadWrite), Password: f.PasswordOf(name), TempDir: f.config.StateDir}
}

// RunJob stores the set's ID as the volume's data.
func (f *fixture) RunJob(ctx context.Context, _ string, job sitebackup.Job, _ func(sitebackup.Progress)) ([]sitebackup.VolumeResult, error) {
	if f.job != nil {
		return f.job(ctx)
	}
	if job.Restore != nil {
		return nil, nil
	}
	v, id := job.Backup.Volumes[0], job.Backup.Set
	repository := f.Restic(v.Repository)
	if v.Init {
		if err := repository.Init(ctx); err != nil {
			return nil, err
		}
	}
	data, err := repository.BackupStream(ctx, sitebackup.BlockVolumePath, strings.NewReader(id), int64(len(id)), restic.BackupOptions{Tag: id, Parent: v.Parent})
	data.Repository = "site-1" // The leader must ignore this.
	return []sitebackup.VolumeResult{{Outcome: sitebackup.Saved, Data: data}}, err
}

func (f *fixture) reporter() reporter { return reporter{runs: f.runs, settings: f.settings} }

// await returns the status once no task runs. It takes the results of create or verify.
func (f *fixture) await(_ sitebackup.Run, err error) sitebackup.Status {
	f.t.Helper()
	must(f.t, err)
	if t := f.tasks.running(); t != nil {
		must(f.t, t.wait(f.t.Context()))
	}
	s, err := f.reporter().status()
	must(f.t, err)
	return s
}

func (f *fixture) wantContents(want string) []sitebackup.SetInfo {
	f.t.Helper()
	sets, setsErr := f.Sets(f.t.Context())
	repositories, err := f.Repositories(f.t.Context())
	must(f.t, errors.Join(setsErr, err))
	var got []string
	for _, set := range sets {
		got = append(got, string(set.State))
	}
	for _, name := range repositories {
		snapshots, err := f.Snapshots(f.t.Context(), name)
		must(f.t, err)
		got = append(got, fmt.Sprint(name, ":", len(snapshots)))
	}
	wantEqual(f.t, fmt.Sprint("sets and snapshots, with the warnings ", f.reporter().warnings()), strings.Join(got, " "), want)
	return sets
}
