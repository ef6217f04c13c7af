package node

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"
	"unicode/utf8"

	"pgregory.net/rapid"

	podlogsnode "github.com/tripod-cluster/tripod/features/podlogs/node"
	"github.com/tripod-cluster/tripod/internal/syslog"
	"github.com/tripod-cluster/tripod/internal/testsupport/property"
	"github.com/tripod-cluster/tripod/nodeagent/cri"
	"github.com/tripod-cluster/tripod/nodeagent/pods"
)

const prefix = "shop/web/main: "

func must(t rapid.TB, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// fakeServer has the text of each message by its stream.
type fakeServer struct {
	down  bool
	lines map[string][]string
}

func (s *fakeServer) close() {}

func (s *fakeServer) send(_ context.Context, messages []syslog.Message) error {
	if s.down {
		return errors.New("connection refused")
	}
	for _, m := range messages {
		s.lines[m.ID] = append(s.lines[m.ID], m.Text)
	}
	return nil
}

// rig is a node with one container, whose logs are rotated and moved as noded does it.
type rig struct {
	t                  rapid.TB
	dir                string
	server             fakeServer
	forwarder          *forwarder
	archive            *podlogsnode.Archive
	restarts, sequence int
}

func newRig(t rapid.TB, dir string) *rig {
	r := &rig{t: t, dir: dir, server: fakeServer{lines: map[string][]string{}}}
	must(t, os.MkdirAll(filepath.Dir(r.current()), 0o700))
	r.archive = podlogsnode.Open(podlogsnode.Config{PodLogsDir: filepath.Join(dir, "pods"), MaxAge: time.Hour, MaxBytes: 1 << 30, Log: slog.Default()})
	r.archive.Observe(cri.Ref{Namespace: "shop", Name: "web", UID: "uid"}, nil)
	return r
}

func (r *rig) current() string {
	return filepath.Join(r.dir, "pods/shop_web_uid/main", fmt.Sprint(r.restarts, ".log"))
}

func (r *rig) start() {
	r.forwarder = &forwarder{
		node: "a", path: filepath.Join(r.dir, PositionsFile), log: slog.New(slog.DiscardHandler),
		logs: r.logs(), out: &r.server, problems: &problems{},
	}
	r.forwarder.load()
	r.forward()
}

func (r *rig) append(text string) {
	file, err := os.OpenFile(r.current(), os.O_APPEND|os.O_CREATE|os.O_WRONLY, 0o600)
	must(r.t, err)
	_, err = file.WriteString(text)
	must(r.t, errors.Join(err, file.Close()))
}

func (r *rig) write(stream, tag, content string) {
	r.sequence++
	r.append(fmt.Sprintf("2001-02-03T04:05:06.%09dZ %s %s %s\n", r.sequence, stream, tag, content))
}

func (r *rig) rotate() {
	r.append("")
	r.sequence++
	must(r.t, os.Rename(r.current(), fmt.Sprintf("%s.%08d", r.current(), r.sequence)))
	r.append("")
}

func (r *rig) endContainer() {
	r.archive.KeepContainer("uid", pods.Container{ID: "id", Name: "main", State: pods.Exited, Attempt: r.restarts})
	r.restarts++
}

func (r *rig) logs() Logs { return Logs{Dir: filepath.Join(r.dir, "pods"), Ended: r.archive.EndedRuns} }

func (r *rig) forward() (more bool) {
	r.forwarder.index.nextScan = time.Time{}
	more, err := r.forwarder.forward(context.Background())
	if !r.server.down {
		must(r.t, err)
	}
	return more
}

func (r *rig) drain() {
	for idle := 0; idle <= maxMisses; {
		if !r.forward() {
			idle++
		}
	}
}

func TestProperty_EachLineArrivesOnce(t *testing.T) {
	parent := t.TempDir()
	property.Check(t, 100, func(t *rapid.T) {
		dir, err := os.MkdirTemp(parent, "")
		must(t, err)
		r := newRig(t, dir)
		r.start()
		want := map[string][]string{}
		t.Repeat(map[string]func(*rapid.T){
			"write": func(t *rapid.T) {
				stream := rapid.SampledFrom([]string{"stdout", "stderr"}).Draw(t, "stream")
				for range rapid.SampledFrom([]int{1, 3, 30}).Draw(t, "lines") {
					first, rest := fmt.Sprintf("%04d %06d ", r.restarts, r.sequence), strings.Repeat("x", 3000)
					r.write(stream, "P", first)
					if rapid.IntRange(0, 20).Draw(t, "rotation in a line") == 20 {
						r.rotate()
					}
					r.write(stream, "F", rest)
					want[stream] = append(want[stream], prefix+first+rest)
				}
			},
			"rotate":        func(*rapid.T) { r.rotate() },
			"end container": func(*rapid.T) { r.endContainer() },
			"forward":       func(*rapid.T) { r.forward() },
			"toggle server": func(*rapid.T) { r.server.down = !r.server.down },
			"restart noded": func(*rapid.T) { r.forwarder.save(); r.start() },
		})
		r.server.down = false
		r.drain()
		for stream, lines := range want {
			// Runs take turns, so only the lines of each run are in order.
			got := r.server.lines[stream]
			slices.SortStableFunc(got, func(a, b string) int { return strings.Compare(strings.Fields(a)[1], strings.Fields(b)[1]) })
			if !slices.Equal(got, lines) {
				t.Fatalf("%s: got %.26q, want %.26q", stream, got, lines)
			}
		}
	})
}

func TestForward_OnlyNewLinesAndTheLastWords(t *testing.T) {
	r := newRig(t, t.TempDir())
	r.write("stdout", "F", "before the setting")
	r.start()
	r.append("damaged\n")
	r.write("stdout", "P", "no line ")
	r.write("stderr", "F", "between")
	r.write("stdout", "P", "feed")
	r.append("2001-02-03T04:05:07Z std")
	r.endContainer()
	must(t, os.RemoveAll(filepath.Join(r.dir, "pods/shop_web_uid")))
	r.drain()
	if got, want := fmt.Sprint(r.server.lines), "map[stderr:["+prefix+"between] stdout:["+prefix+"no line feed]]"; got != want {
		t.Errorf("got %s, want %s", got, want)
	}
}

func TestForward_SplitsALongLineBetweenCharacters(t *testing.T) {
	r := newRig(t, t.TempDir())
	r.start()
	want := "x" + strings.Repeat("é", 2*readBytes)
	r.write("stdout", "F", want)
	r.drain()
	var got strings.Builder
	for _, line := range r.server.lines["stdout"] {
		if len(line) > len(prefix)+maxLineBytes || !utf8.ValidString(line) {
			t.Errorf("got a message of %d bytes, want valid text within the limit", len(line))
		}
		got.WriteString(strings.TrimPrefix(line, prefix))
	}
	if got.String() != want {
		t.Errorf("got %d bytes, want %d", got.Len(), len(want))
	}
}

func TestForward_ReportsAndForgetsADeletedFile(t *testing.T) {
	r := newRig(t, t.TempDir())
	r.start()
	r.write("stdout", "F", "sent")
	r.drain()
	r.server.down = true
	r.write("stdout", "F", "lost")
	r.forward()
	must(t, os.Remove(r.current()))
	r.drain()
	if warnings, offsets := r.forwarder.problems.warnings("a"), r.forwarder.positions.Offsets; len(warnings) != 1 || len(offsets) != 0 {
		t.Errorf("got %v and the offsets %v, want a warning and no offset", warnings, offsets)
	}
}

func TestIndex_IdleLogsAreNotScanned(t *testing.T) {
	r := newRig(t, t.TempDir())
	r.append("")
	old := time.Now().Add(-time.Hour)
	for path := r.current(); path != r.dir; path = filepath.Dir(path) {
		must(t, os.Chtimes(path, old, old))
	}
	r.start()
	r.drain()
	scans := r.forwarder.index.scans
	r.drain()
	if got := r.forwarder.index.scans; got != scans {
		t.Errorf("got %d further scans, want none", got-scans)
	}
	r.write("stdout", "F", "first")
	if r.forward(); len(r.server.lines["stdout"]) != 1 {
		t.Errorf("got %q, want the first line of the empty file", r.server.lines)
	}
}

func TestForward_CatchesUpFromASettledRun(t *testing.T) {
	r := newRig(t, t.TempDir())
	r.start()
	r.server.down = true
	r.write("stdout", "F", "old")
	old := time.Now().Add(-time.Hour)
	must(t, os.Chtimes(r.current(), old, old))
	r.endContainer()
	must(t, os.Chtimes(r.archive.EndedRuns()[0].Dir, old, old))
	r.drain()
	r.server.down = false
	r.drain()
	if got := r.server.lines["stdout"]; !slices.Equal(got, []string{prefix + "old"}) {
		t.Errorf("got %q, want the line of the ended container", got)
	}
}

func TestForward_UnreadableDirectoryHoldsUpNoOtherContainer(t *testing.T) {
	r := newRig(t, t.TempDir())
	r.start()
	r.write("stdout", "F", "first")
	r.drain()
	notADirectory := filepath.Join(r.dir, "file")
	must(t, os.WriteFile(notADirectory, nil, 0o600))
	r.forwarder.logs.Ended = func() []podlogsnode.EndedRun { return []podlogsnode.EndedRun{{Dir: notADirectory}} }
	r.rotate()
	pruned := fmt.Sprintf("%s.%08d", r.current(), r.sequence)
	r.forwarder.index.nextScan = time.Time{}
	if err := r.forwarder.refresh(); err == nil {
		t.Fatal("got no error, want one for the directory")
	}
	must(t, os.Remove(pruned))
	r.write("stdout", "F", "second")
	for range maxMisses {
		r.forwarder.index.nextScan = time.Time{}
		if _, err := r.forwarder.forward(t.Context()); err == nil {
			t.Error("got no error, want one for the directory")
		}
	}
	if got := r.server.lines["stdout"]; !slices.Equal(got, []string{prefix + "first", prefix + "second"}) {
		t.Errorf("got %q, want the line after the pruned file too", got)
	}
}
