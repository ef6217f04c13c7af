package access

import (
	"context"
	"errors"
	"strings"
	"testing"
	"time"

	"github.com/tripod-cluster/tripod/api/peer"
	"github.com/tripod-cluster/tripod/api/sitebackup"
	"github.com/tripod-cluster/tripod/features/backup/catalog"
	"github.com/tripod-cluster/tripod/features/backup/destination"
	"github.com/tripod-cluster/tripod/features/backup/onsite"
)

// testHost has an empty disk of a fixed size, unless it is down.
type testHost struct {
	sitebackup.ObjectStore
	isDown bool
}

func (h *testHost) Space(context.Context) (sitebackup.DiskSpace, error) {
	if h.isDown {
		return sitebackup.DiskSpace{}, errors.New("no route to host")
	}
	return sitebackup.DiskSpace{AvailableBytes: 1 << 40}, nil
}

type onSiteFixture struct {
	*testPeer
	t        *testing.T
	hosts    map[string]*testHost
	sequence int64
}

func newOnSiteFixture(t *testing.T, names ...string) *onSiteFixture {
	f := &onSiteFixture{testPeer: newTestPeer(t, "", 1), t: t, hosts: map[string]*testHost{}}
	f.peer.Config.BackupDirectory = peer.BackupDirectory{}
	var hosts []onsite.Host
	for _, name := range names {
		f.hosts[name] = &testHost{ObjectStore: destination.Directory(t.TempDir())}
		hosts = append(hosts, onsite.Host{Name: name, Node: name, Store: f.hosts[name]})
	}
	f.listHosts = func() ([]onsite.Host, error) { return hosts, nil }
	return f
}

func (f *onSiteFixture) writeSet(id string, age time.Duration) *Session {
	s, err := f.OpenForBackup(f.t.Context())
	must(f.t, err)
	f.sequence++
	must(f.t, s.WriteSet(f.t.Context(), sitebackup.Set{ID: id, Sequence: f.sequence, Started: time.Now().Add(-age)}))
	return s
}

// wantSets takes the IDs on the hosts a, b and c.
func (f *onSiteFixture) wantSets(want string) {
	f.t.Helper()
	var got []string
	for _, name := range []string{"a", "b", "c"} {
		sets, err := catalog.Catalog{Store: f.hosts[name]}.Sets(f.t.Context())
		if !destination.IsMissingRoot(err) {
			must(f.t, err)
		}
		ids := ""
		for _, set := range sets {
			ids = set.ID + ids
		}
		got = append(got, ids)
	}
	if got := strings.Join(got, ","); got != want {
		f.t.Errorf("got the sets %q, want %q", got, want)
	}
}

func TestOnSite_NeedsTwoHosts(t *testing.T) {
	f := newOnSiteFixture(t, "a")
	_, err := f.OpenForBackup(t.Context())
	wantError(t, err, "only one host")
	wantError(t, f.openError(t, sitebackup.ReadWrite), "no backups yet")
}

func TestOnSite_FollowsTheHostsThatRun(t *testing.T) {
	f, ctx := newOnSiteFixture(t, "a", "b", "c"), t.Context()
	must(t, f.writeSet("1", 0).Copies.Sync(ctx, false))
	f.wantSets("1,1,")
	f.hosts["a"].isDown = true
	must(t, f.writeSet("2", 0).Copies.Sync(ctx, false))
	f.wantSets("1,12,12")

	f.hosts["a"].isDown = false
	must(t, f.writeSet("3", 0).Copies.Sync(ctx, false))
	f.wantSets(",123,123")

	// The restore of an older state loses the stored password.
	keys, err := loadKeyring(f.peer)
	must(t, err)
	for id := range keys.stored {
		must(t, f.peer.Records.Write(ctx, map[string]any{sitebackup.PasswordsPrefix + id: nil}))
	}
	must(t, f.writeSet("4", 0).Copies.Sync(ctx, true))
	f.wantSets(",1234,1234")
}

func TestOnSite_StayUntilTheyAreOldAndUnpinned(t *testing.T) {
	f, ctx := newOnSiteFixture(t, "a", "b", "c"), t.Context()
	f.writeSet("1", 2*replacedCopiesAge)
	s := f.writeSet("2", 0)
	must(t, s.Copies.Sync(ctx, false))
	must(t, f.EraseReplacedCopies(ctx))
	f.wantSets("12,12,")

	must(t, errors.Join(s.DeleteSet(ctx, "2"), s.SetPinned(ctx, "1", true)))
	must(t, s.Copies.Sync(ctx, false))
	s = f.writeSet("3", replacedCopiesAge)
	must(t, s.Copies.Sync(ctx, false))
	must(t, f.EraseReplacedCopies(ctx))
	f.wantSets("13,13,")

	must(t, s.SetPinned(ctx, "1", false))
	must(t, s.Copies.SyncPins(ctx))
	must(t, f.EraseReplacedCopies(ctx))
	f.wantSets(",,")
}
