package schedule

import (
	"os"
	"path/filepath"
	"reflect"
	"slices"
	"strings"
	"testing"
	"time"
)

var smallTopology = Topology{Peers: 3, Workers: 1}

func TestGenerate_DependsOnlyOnTheSeed(t *testing.T) {
	first := Generate(7, smallTopology, 10*time.Minute)
	if again := Generate(7, smallTopology, 10*time.Minute); !reflect.DeepEqual(again, first) {
		t.Errorf("got\n%s\nwant the same schedule again:\n%s", again.Format(), first.Format())
	}
	if other := Generate(8, smallTopology, 10*time.Minute); reflect.DeepEqual(other.Steps, first.Steps) {
		t.Error("got the same steps for seeds 7 and 8, want different ones")
	}
}

func TestGenerate_IsValidAndIncludesEveryActionKind(t *testing.T) {
	const length = 30 * time.Minute
	for _, topology := range []Topology{smallTopology, {Peers: 5, Workers: 2}} {
		used, mixed := map[string]bool{}, 0
		for seed := range uint64(12) {
			s := Generate(seed, topology, length)
			if err := s.Validate(); err != nil {
				t.Fatalf("seed %d: got %v, want a legal schedule", seed, err)
			}
			for i, step := range s.Steps {
				used[step.Action] = true
				if step.End() > length {
					t.Errorf("seed %d: got %s healed at %v, want it healed within %v", seed, step, step.End(), length)
				}
				if i > 0 && s.Steps[i-1].End() > step.Start {
					this, _ := KindByName(step.Action)
					previous, _ := KindByName(s.Steps[i-1].Action)
					if this.IsFault != previous.IsFault {
						mixed++
					}
				}
			}
		}
		for _, kind := range Kinds {
			if !used[kind.Name] {
				t.Errorf("%+v: got no %s step in twelve schedules, want at least one", topology, kind.Name)
			}
		}
		if mixed < 120 {
			t.Errorf("%+v: got %d overlaps of an accident and an operator action, want at least 120", topology, mixed)
		}
	}
}

func TestGenerate_TwentyMinutesHaveEveryDeletion(t *testing.T) {
	for _, topology := range []Topology{smallTopology, {Peers: 3, Ceph: true}, {Peers: 5, Workers: 2}} {
		for seed := range uint64(12) {
			steps := Generate(seed, topology, 20*time.Minute).Steps
			for _, want := range []string{"delete-namespace alone", "delete-namespace backup", "delete-namespace restore", "delete-pvc alone", "delete-pvc backup"} {
				if !slices.ContainsFunc(steps, func(s Step) bool { return s.Action+" "+s.Argument == want }) {
					t.Errorf("%+v, seed %d: got no step %s, want one", topology, seed, want)
				}
			}
		}
	}
}

func TestParse_ReadsWhatFormatWrites(t *testing.T) {
	want := Generate(3, smallTopology, 10*time.Minute)
	for name, text := range map[string]string{
		"LF":           want.Format(),
		"BOM and CRLF": "\ufeff" + strings.ReplaceAll(want.Format(), "\n", "\r\n"),
		"CR":           strings.ReplaceAll(want.Format(), "\n", "\r"),
	} {
		if got, err := Parse(text); err != nil || !reflect.DeepEqual(got, want) {
			t.Errorf("%s: got %v and\n%s\nwant\n%s", name, err, got.Format(), want.Format())
		}
	}
}

func TestParse_RejectsInvalidSchedules(t *testing.T) {
	const three, five = "seed 1 peers 3 workers 1;", "seed 1 peers 5 workers 0;"
	for _, c := range []struct{ name, lines, want string }{
		{"a peer and a worker are off", three + "0s 9s power-cut 1 -;5s 9s power-cut 4 -", ""},
		{"two of three peers are off", three + "0s 9s power-cut 1 -;5s 9s power-cut 2 -", "no quorum"},
		{"two of five peers are off", five + "0s 9s power-cut 1 -;5s 9s power-cut 2 -", ""},
		{"two peers are off in turn", three + "0s 5s power-cut 1 -;5s 9s power-cut 2 -", ""},
		{"one peer is paused and another is cut off", three + "0s 9s pause 1 controld;5s 9s partition 2 both", "no quorum"},
		{"one peer is paused and cut off", three + "0s 9s pause 1 controld;5s 9s partition 1 both", ""},
		{"a daemon is killed on a host that is off", three + "0s 9s power-cut 4 -;5s 9s kill 4 noded", "holds host/4"},
		{"a restore while a worker is cut off", three + "0s 1s snapshot 1 -;2s 9s partition 4 both;5s 9s restore - -", ""},
		{"a restore while a peer is cut off", three + "0s 1s snapshot 1 -;2s 9s partition 3 both;5s 9s restore - -", "holds host/3/network"},
		{"a restore without a snapshot", three + "5s 9s restore - -", "earlier snapshot"},
		{"a backup and a power cut during a deletion", three + "0s 9s delete-pvc 1 alone;1s 9s backup 2 -;5s 9s power-cut 1 -", ""},
		{"a snapshot during a deletion", three + "0s 9s delete-namespace 1 alone;5s 9s snapshot 2 -", "holds archive"},
		{"a node is removed during a deletion", three + "0s 9s delete-pvc 1 alone;5s 9s rejoin-node 4 -", "holds archive"},
		{"two backups at once", three + "0s 9s delete-pvc 1 backup;5s 9s backup 2 -", "holds store"},
		{"a peer is cut off before a restore undoes a deletion", three + "0s 9s delete-namespace 1 restore;5s 9s partition 3 both", "holds host/3/network"},
		{"the peer with the namespace's snapshot is removed", three + "0s 9s delete-namespace 1 alone;5s 9s rejoin-member 1 -", "holds member/1"},
		{"a worker replaces a peer", three + "0s 9s replace-member 1 -", ""},
		{"no worker can replace a peer", five + "0s 9s replace-member 1 -", "needs a worker"},
		{"a host of Ceph gets another address", "seed 1 peers 3 workers 1 ceph;0s 9s readdress 1 planned", "not possible with Ceph"},
		{"five steps at once", three + strings.Repeat("0s 9s force-delete 1 -;", 5), "already active"},
		{"a peer is switched off", three + "0s 9s power-off 1 hard", "from 4 to 4"},
		{"an accident during a failover", three + "0s 9s failover - both;5s 9s freeze 4 -", "holds host"},
		{"controld on a worker", three + "0s 9s kill 4 controld", "from 1 to 3"},
		{"a host for a blackout", three + "0s 9s blackout 1 -", "takes no host"},
		{"an unknown argument", three + "0s 9s kill 1 sshd", "one of controld, noded, containerd"},
		{"an unknown action", three + "0s 9s flood 1 -", "unknown action"},
		{"no duration", three + "0s 0s kill 1 noded", "must be positive"},
		{"steps out of order", three + "9s 1s kill 1 noded;0s 1s kill 1 noded", "sort the steps"},
		{"a missing field", three + "0s 9s blackout", "line 2: got 3 fields"},
		{"an illegal step after a comment", three + "# comment\n\n0s 9s reboot 1 -", "line 4 (reboot on host 1): unknown action"},
		{"no header", "0s 9s blackout - -", "line 1: want a header"},
		{"no steps", three, "no steps"},
		{"four peers", "seed 1 peers 4 workers 0;0s 9s blackout - -", "3 or 5"},
	} {
		_, err := Parse(strings.ReplaceAll(c.lines, ";", "\n"))
		if (err == nil) != (c.want == "") || err != nil && !strings.Contains(err.Error(), c.want) {
			t.Errorf("%s: got error %v, want %q", c.name, err, c.want)
		}
	}
}

func TestParse_AcceptsTheScheduleFiles(t *testing.T) {
	files, err := filepath.Glob("../../schedules/*.txt")
	if len(files) == 0 {
		t.Fatalf("got no schedule files (%v)", err)
	}
	for _, file := range files {
		text, err := os.ReadFile(file)
		if err == nil {
			_, err = Parse(string(text))
		}
		if err != nil {
			t.Errorf("%s: %v", file, err)
		}
	}
}
