//go:build system

package ceph_test

import (
	"context"
	"errors"
	"maps"
	"os"
	"path"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"pgregory.net/rapid"

	"github.com/tripod-cluster/tripod/features/ceph"
	"github.com/tripod-cluster/tripod/features/ceph/cephtest"
	"github.com/tripod-cluster/tripod/internal/testsupport/poll"
	"github.com/tripod-cluster/tripod/internal/testsupport/property"
)

const migratedBytes = 1 << 30

func alwaysAllowed(context.Context) error { return nil }

// migrateWith calls beforeSwitch when only the two renames are left.
func (m migrationTest) migrateWith(beforeSwitch func(context.Context) error) error {
	return m.fs.Migrate(m.Context(), m.volume, ceph.MigrationHooks{BeforeCopy: alwaysAllowed, BeforeSwitch: beforeSwitch})
}

// migrationTest acts as a peer and a node of one volume.
type migrationTest struct {
	*testing.T
	cluster *cephtest.Cluster
	fs      ceph.FileSystem
	volume  string
}

// newOldClone returns a clone as Tripod 0.2.0 made them. Its source has the suffix -source.
func newOldClone(t *testing.T, c *cephtest.Cluster, volume string) migrationTest {
	m := migrationTest{T: t, cluster: c, fs: c.FileSystem, volume: volume}
	c.CloneWithManager(t, volume+"-source", volume, migratedBytes)
	return m
}

func (m migrationTest) record() ceph.VolumeRecord {
	record, err := m.fs.Client.VolumeRecord(m.Context(), m.volume)
	must(m.T, err)
	return record
}

// use mounts the volume at the location of its record, as the peers of every release do.
func (m migrationTest) use(f func(*fuseClient)) {
	m.Helper()
	a := attachment(m.volume, "a")
	grant := m.fs.Grant
	if at := m.record().Location; at != nil {
		grant = func(ctx context.Context, a ceph.Attachment) (ceph.Access, error) { return m.fs.GrantAt(ctx, a, *at) }
	}
	access, err := grant(m.Context(), a)
	must(m.T, err)
	client, _ := mountDirectory(m.T, access)
	defer func() {
		client.close()
		must(m.T, m.fs.Client.Release(m.Context(), a, true))
	}()
	f(client)
}

func (m migrationTest) write(text string) { m.use(func(c *fuseClient) { must(m.T, c.write(text)) }) }
func (m migrationTest) want(text string)  { m.use(func(c *fuseClient) { wantText(m.T, c, text) }) }

func (m migrationTest) migrate() error { return m.migrateWith(alwaysAllowed) }
func (m migrationTest) finish()        { must(m.T, m.fs.FinishMigrations(m.Context(), m.volume)) }

// migratePausing stops the leader after a step of the script, until meanwhile returns.
func (m migrationTest) migratePausing(step string, meanwhile func()) error {
	return m.pausing(step, m.migrate, meanwhile)
}

func (m migrationTest) pausing(step string, migrate func() error, meanwhile func()) error {
	defer m.Setenv("PATH", os.Getenv("PATH"))
	return interleave(m.T, "python3", step+" tripod/copies/"+m.volume+".partial-\"*\"", migrate, meanwhile)
}

// inSubvolume calls f with the subvolume's own directory, which nodes cannot reach.
func (m migrationTest) inSubvolume(f func(dir string, names []string)) {
	root, _ := mountDirectory(m.T, ceph.Access{Client: m.cluster.Admin, Path: "/volumes/tripod"})
	defer root.close()
	dir := root.dir + "/" + m.volume
	entries, err := os.ReadDir(dir)
	must(m.T, err)
	var names []string
	for _, e := range entries {
		if strings.HasPrefix(e.Name(), "tripod-") {
			names = append(names, e.Name())
		}
	}
	f(dir, names)
}

func (m migrationTest) wantExposed(want ...string) {
	m.Helper()
	survey, err := m.fs.Survey(m.Context())
	must(m.T, err)
	got := slices.DeleteFunc(survey.Exposed(), func(volume string) bool { return !strings.HasPrefix(volume, m.volume) })
	if !slices.Equal(got, want) {
		m.Fatalf("got the exposed volumes %q, want %q: %+v", got, want, survey)
	}
}

func (m migrationTest) wantNoLeftovers() {
	m.Helper()
	m.inSubvolume(func(_ string, names []string) {
		if volumes, err := m.fs.MigratingVolumes(m.Context()); len(names)+len(volumes) > 0 || err != nil {
			m.Errorf("got the directories %q, attempts of %q and error %v, want none", names, volumes, err)
		}
	})
}

// countObjects returns the number of RADOS objects that a node with the volume can list.
func (m migrationTest) countObjects() int {
	at := m.record().Location
	return len(strings.Fields(m.cluster.Run(m.T, "rados", "--pool="+at.Pool, "--namespace="+at.Namespace, "ls")))
}

func TestMigration(t *testing.T) {
	c := cephtest.Start(t)
	t.Run("IsolatesACloneAndKeepsItsSnapshots", func(t *testing.T) { testMigrationIsolates(newOldClone(t, c, "isolated")) })
	t.Run("LosesToANodeOrANewLeader", func(t *testing.T) { testMigrationAborts(newOldClone(t, c, "aborted")) })
	t.Run("AnyPeerCompletesTheSwitch", func(t *testing.T) { testInterruptedSwitch(newOldClone(t, c, "switched")) })
	t.Run("OutlastsBackups", func(t *testing.T) { testMigrationOutlastsBackups(newOldClone(t, c, "saved")) })
	t.Run("WaitsForUsersAndSpace", func(t *testing.T) { testMigrationWaits(newOldClone(t, c, "waiting")) })
}

func testMigrationIsolates(m migrationTest) {
	ctx, source, snapshot := m.Context(), m, ceph.Snapshot{Volume: m.volume, Name: "before"}
	source.volume += "-source"
	source.write("source")
	m.write("old")
	must(m.T, m.fs.CreateSnapshot(ctx, snapshot))
	m.write("new")
	m.wantExposed(m.volume, source.volume)
	before := *m.record().Location
	if got := m.countObjects(); got != 2 {
		m.Fatalf("got %d objects in the clone's namespace, want its own and the source's", got)
	}
	for _, volume := range []migrationTest{m, source} {
		must(m.T, volume.migrate())
		volume.finish()
		if got := volume.countObjects(); got != 1 {
			m.Errorf("got %d objects in the namespace of %s, want only its own", got, volume.volume)
		}
		if volume.volume == m.volume {
			m.wantExposed(source.volume) // The clone's snapshot is still in its namespace.
		}
	}
	m.wantExposed()
	m.wantNoLeftovers()
	m.want("new")
	source.want("source")
	wantSize(m.T, m.fs, m.volume, migratedBytes)
	if _, err := m.fs.GrantAt(ctx, attachment(m.volume, "b"), before); err == nil {
		m.Error("got a key for the old namespace, want an error")
	}

	must(m.T, m.fs.Create(ctx, "restored", mib, &snapshot))
	wantText(m.T, attach(m.T, m.fs, attachment("restored", "a")), "old")
	m.cluster.CloneSnapshotWithManager(m.T, snapshot, "rolled-back")
	wantText(m.T, attach(m.T, m.fs, attachment("rolled-back", "a")), "old")
	capture := ceph.Snapshot{Volume: m.volume, Name: "backup-migrated"}
	must(m.T, m.fs.CreateSnapshot(ctx, capture))
	reader, _ := readCapture(m.T, m.fs, capture)
	wantText(m.T, reader, "new")
}

func testMigrationAborts(m migrationTest) {
	m.write("first")
	for _, c := range []struct {
		name, step string
		meanwhile  func()
	}{
		{name: "a new leader during the copy", step: "fill", meanwhile: m.finish},
		{name: "a new leader before the switch", step: "prepare", meanwhile: m.finish},
		{name: "a node that comes and goes after the copy", step: "verify", meanwhile: func() { m.write("early") }},
		{name: "a node that comes and goes before the switch", step: "prepare", meanwhile: func() { m.write("second") }},
		{name: "a writer that aborts nothing", step: "fill", meanwhile: func() {
			m.inSubvolume(func(dir string, _ []string) {
				data := &fuseClient{dir: dir + "/" + path.Base(m.record().Location.Path)}
				wantText(m.T, data, "second")
				must(m.T, data.write("third"))
			})
		}},
	} {
		if err := m.migratePausing(c.step, c.meanwhile); err == nil {
			m.Fatalf("%s: the migration has succeeded, want it aborted", c.name)
		}
		m.finish()
	}
	m.want("third")
	m.wantNoLeftovers()
	m.wantExposed(m.volume, m.volume+"-source")

	must(m.T, m.migratePausing("begin", func() { m.write("fourth") })) // The copy has not begun yet.
	m.want("fourth")                                                   // The leader has died after the switch.
	m.finish()
	m.wantExposed()
}

func testInterruptedSwitch(m migrationTest) {
	m.write("text")
	directory, errDied := path.Base(m.record().Location.Path), errors.New("the leader has died")
	err := m.migrateWith(func(context.Context) error {
		record := m.record()
		record.Location = nil
		must(m.T, m.fs.Client.WriteVolumeRecord(m.Context(), m.volume, record))
		m.inSubvolume(func(dir string, names []string) { // This is the first rename of the switch.
			must(m.T, os.Mkdir(dir+"/.snap/between-copy-and-switch", 0o700))
			must(m.T, os.Rename(dir+"/"+directory, dir+"/"+names[1]+"/"+directory))
			must(m.T, os.Mkdir(dir+"/.snap/between-renames", 0o700))
		})
		return errDied
	})
	wantError(m.T, "the migration", err, errDied)
	if _, err := m.fs.Size(m.Context(), m.volume); err == nil || errors.Is(err, ceph.ErrNotFound) {
		m.Errorf("got %v between the renames, want an error that does not call the volume missing", err)
	}
	m.want("text") // The new leader may be busy with another volume's copy.
	m.finish()
	m.want("text")
	m.wantNoLeftovers()
	m.wantExposed(m.volume + "-source")
	for _, name := range []string{"between-copy-and-switch", "between-renames"} {
		must(m.T, m.fs.Create(m.Context(), name, mib, &ceph.Snapshot{Volume: m.volume, Name: name}))
		wantText(m.T, attach(m.T, m.fs, attachment(name, "a")), "text")
	}
}

func testMigrationOutlastsBackups(m migrationTest) {
	ctx, capture := m.Context(), ceph.Snapshot{Volume: m.volume, Name: "backup-saved"}
	m.write("text")
	before := *m.record().Location
	beginBackup := func() error {
		if err := m.fs.Client.WriteCaptureRecord(ctx, capture.Name, ceph.CaptureRecord{Volume: m.volume}); err != nil {
			return err
		}
		return m.fs.SettleMigrations(ctx, m.volume)
	}
	finishBackup := func() {
		must(m.T, m.fs.CreateSnapshot(ctx, capture))
		reader, _ := readCapture(m.T, m.fs, capture)
		wantText(m.T, reader, "text")
		reader.close()
		if at, err := m.fs.Locate(ctx, m.volume); at != before || err != nil {
			m.Errorf("got the location %+v and error %v during a backup, want %+v", at, err, before)
		}
		must(m.T, m.fs.DeleteCapture(ctx, capture))
		must(m.T, m.fs.Client.DeleteCaptureRecord(ctx, capture.Name))
	}
	// The backup begins at the last moment.
	switches := 0
	migrate := func() error {
		return m.migrateWith(func(context.Context) error {
			if switches++; switches > 1 {
				return nil
			}
			return beginBackup()
		})
	}
	must(m.T, m.pausing("switch", migrate, finishBackup))
	m.finish()
	m.want("text")
	m.wantNoLeftovers()
	if after := *m.record().Location; after == before || switches != 2 {
		m.Errorf("got the location %+v after %d switches, want a new one after 2", after, switches)
	}

	// The other backup begins during the copy.
	must(m.T, m.migratePausing("fill", func() {
		before = *m.record().Location
		must(m.T, beginBackup())
		finishBackup()
	}))
	m.finish()
	m.want("text")
}

func testMigrationWaits(m migrationTest) {
	m.use(func(c *fuseClient) {
		wantError(m.T, "with an attachment", m.migrate(), ceph.ErrInUse)
		must(m.T, c.write("text"))
	})
	m.use(func(c *fuseClient) { must(m.T, os.Truncate(c.dir+"/text", migratedBytes-mib)) })
	poll.Until(m.T, cephtest.Timeout, "Ceph has counted the file", func() bool {
		info := m.cluster.Run(m.T, "ceph", "fs", "subvolume", "info", m.fs.Name, m.volume, "tripod")
		return strings.Contains(info, strconv.Itoa(migratedBytes-mib))
	}, poll.Every(time.Second))
	pool := m.record().Location.Pool
	m.cluster.Run(m.T, "ceph", "osd", "pool", "set-quota", pool, "max_bytes", strconv.Itoa(migratedBytes))
	defer m.cluster.Run(m.T, "ceph", "osd", "pool", "set-quota", pool, "max_bytes", "0")
	m.use(func(*fuseClient) {
		if err := m.migrate(); err == nil || !strings.Contains(err.Error(), "too little free space") {
			m.Errorf("got %v, want a refusal for lack of space before the pods are stopped", err)
		}
	})
	m.wantNoLeftovers()
}

func TestProperty_MigratedVolumeIsUnchanged(t *testing.T) {
	c := cephtest.Start(t)
	m := newOldClone(t, c, "generated")
	property.Check(t, 3, func(rt *rapid.T) {
		var want, got map[string]string
		m.use(func(c *fuseClient) {
			entries, err := os.ReadDir(c.dir)
			check(rt, err)
			for _, entry := range entries {
				check(rt, os.RemoveAll(c.dir+"/"+entry.Name()))
			}
			generateTree(rt, c.dir)
		})
		m.use(func(c *fuseClient) { want = describeTree(rt, c.dir) })
		before := m.record().Location.Namespace
		check(rt, m.migrate())
		m.finish()
		m.use(func(c *fuseClient) { got = describeTree(rt, c.dir) })
		for _, path := range slices.Concat(slices.Sorted(maps.Keys(want)), slices.Sorted(maps.Keys(got))) {
			if got[path] != want[path] {
				rt.Fatalf("%q:\ngot  %s\nwant %s", path, got[path], want[path])
			}
		}
		if m.record().Location.Namespace == before {
			rt.Fatalf("got the old namespace %s, want a new one", before)
		}
	})
	m.wantNoLeftovers()
}
