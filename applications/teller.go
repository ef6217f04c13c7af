package applications

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"time"

	corev1 "k8s.io/client-go/kubernetes/typed/core/v1"
)

// lookEvery is how often the directory is looked at. A change is told when two looks agree: a file that is being written
// may make sense before its end, and what it lacks would be pruned.
const lookEvery = 3 * time.Second

// Teller tells the cluster what changes in one peer's directory. It is safe for concurrent use.
type Teller struct {
	Dir string
	// ID is this peer's, and Peers are the names of all by theirs.
	ID    string
	Peers func() map[string]string
	API   corev1.SecretsGetter
	Log   *slog.Logger

	mu     sync.Mutex
	broken map[string]string
}

// Run looks at the directory until ctx ends. While that stays as it is, the API is not asked.
func (t *Teller) Run(ctx context.Context) {
	if err := os.MkdirAll(t.Dir, 0o755); err != nil {
		t.Log.Warn("no directory of applications", "err", err)
	}
	seen, told := "", ""
	for {
		all, err := look(t.Dir)
		state := fmt.Sprint(err)
		for _, name := range slices.Sorted(maps.Keys(all)) {
			state += fmt.Sprint(name, all[name].stamp, all[name].rights, all[name].err)
		}
		if state == seen && state != told {
			if err := t.Tell(ctx, ""); err != nil && ctx.Err() == nil {
				t.Log.Warn("the cluster is not told of this peer's applications yet", "err", err)
			} else {
				told = state
			}
		}
		seen = state
		select {
		case <-ctx.Done():
			return
		case <-time.After(lookEvery):
		}
	}
}

// Broken says why entries of the directory are not told, by their names.
func (t *Teller) Broken() map[string]string {
	t.mu.Lock()
	defer t.mu.Unlock()
	return maps.Clone(t.broken)
}

// Tell does so now. remove names an application that is to end if no peer has it, also if this one never had.
func (t *Teller) Tell(ctx context.Context, remove string) error {
	t.mu.Lock()
	defer t.mu.Unlock()
	ctx, cancel := context.WithTimeout(ctx, 30*time.Second)
	defer cancel()
	here, err := look(t.Dir)
	if err != nil { // a directory that is away is not an empty one
		return err
	}
	all, err := List(ctx, t.API)
	if err != nil {
		return err
	}
	t.broken = map[string]string{}
	// What comes is told before what goes, so that the objects of a file that was renamed are taken over.
	for name, e := range here {
		r := all[name]
		if r == nil {
			r = &Record{Name: name}
		}
		if e.err == nil && e.stamp != "" && r.Holders[t.ID] == e.stamp {
			continue
		}
		if e.err == nil {
			r.manifests, e.err = e.read()
		}
		if e.err != nil {
			t.broken[name] = e.err.Error()
			t.Log.Error("an application stays as it was", "application", name, "err", e.err)
			continue
		}
		if r.Holders == nil {
			r.Holders = map[string]string{}
		}
		r.Stamp, r.Holders[t.ID], r.Problem = e.stamp, e.stamp, ""
		err = errors.Join(err, r.save(ctx, t.API))
	}
	if err != nil {
		return err
	}
	// Without the mark this is not the directory that they were in, but that of a host which was set up anew.
	mark := filepath.Join(t.Dir, ".told")
	_, fresh := os.Stat(mark)
	peers := t.Peers()
	for name, r := range all {
		if _, is := here[name]; is || r.Holders[t.ID] == "" && name != remove {
			continue
		}
		maps.DeleteFunc(r.Holders, func(id, _ string) bool { return id == t.ID || peers[id] == "" })
		if len(r.Holders) == 0 && (fresh == nil || name == remove) {
			r.Stamp, r.manifests, r.Problem = "", nil, ""
		}
		err = errors.Join(err, r.save(ctx, t.API))
	}
	if fresh != nil && err == nil {
		err = os.WriteFile(mark, nil, 0o600)
	}
	return err
}

// States of an application.
const (
	Applied  = "applied"
	Applying = "applying"
	Removing = "removing"
	Failing  = "failing" // and tried again
	Broken   = "broken"  // its files on this peer
)

// Status is one line of `controld applications`.
type Status struct {
	Name    string   `json:"name"`
	State   string   `json:"state"`
	Objects int      `json:"objects"`
	Peers   []string `json:"peers"` // in whose directories it is
	Problem string   `json:"problem,omitempty"`
}

// Status is that of all, in the order of their names.
func (t *Teller) Status(ctx context.Context) ([]Status, error) {
	all, err := List(ctx, t.API)
	if err != nil {
		return nil, err
	}
	broken, peers := t.Broken(), t.Peers()
	for name := range broken {
		if all[name] == nil {
			all[name] = &Record{Name: name}
		}
	}
	owners := map[Ref][]string{}
	for _, name := range slices.Sorted(maps.Keys(all)) {
		for _, o := range all[name].Objects {
			if o.Kind != "Namespace" && !slices.Contains(owners[o], name) {
				owners[o] = append(owners[o], name)
			}
		}
	}
	out := []Status{}
	for name, r := range all {
		s := Status{Name: name, State: Applied, Objects: len(r.Objects), Problem: r.Problem}
		switch {
		case broken[name] != "":
			s.State, s.Problem = Broken, broken[name]
		case r.Problem != "":
			s.State = Failing
		case r.Stamp == "":
			s.State = Removing
		case r.Stamp != r.Applied:
			s.State = Applying
		}
		if i := slices.IndexFunc(r.Objects, func(o Ref) bool { return len(owners[o]) > 1 }); i >= 0 && s.Problem == "" {
			s.Problem = fmt.Sprintf("%s is in each of %s, and is as the one says that was applied last", r.Objects[i], strings.Join(owners[r.Objects[i]], ", "))
		}
		for id := range r.Holders {
			if peers[id] != "" {
				s.Peers = append(s.Peers, peers[id])
			}
		}
		slices.Sort(s.Peers)
		out = append(out, s)
	}
	slices.SortFunc(out, func(a, b Status) int { return strings.Compare(a.Name, b.Name) })
	return out, nil
}
