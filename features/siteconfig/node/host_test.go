package node

import (
	"context"
	"encoding/json"
	"errors"
	"log/slog"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	v1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/client-go/kubernetes/fake"
	"pgregory.net/rapid"

	"github.com/tripod-cluster/tripod/features/siteconfig/nodesettings"
	"github.com/tripod-cluster/tripod/internal/testsupport/property"
	"github.com/tripod-cluster/tripod/nodeagent/config"
	"github.com/tripod-cluster/tripod/nodeagent/feature"
)

// The simulated host cannot run with these values of maxPods, each in another way. It also cannot switch to ipvs,
// and programs no Service with the scheduler mh.
const (
	podsRefused = 901 + iota
	podsExit
	podsCrash
	podsHang
)

// host simulates noded under systemd.
type host struct {
	t       rapid.TB
	dir     string
	file    string
	api     *fake.Clientset
	running config.Config
	process follower
	starts  int
	// knowsPodsAt is when noded has learned of its pods. The host has too many for a maxPods of 1.
	knowsPodsAt time.Time
}

func newHost(t rapid.TB, dir, file string) *host {
	h := &host{t: t, dir: dir, file: file, api: fake.NewSimpleClientset(&v1.Node{ObjectMeta: metav1.ObjectMeta{Name: "n"}})}
	h.boot()
	return h
}

func (h *host) must(err error) {
	h.t.Helper()
	if err != nil {
		h.t.Fatal(err)
	}
}

func (h *host) load() (config.Config, error) {
	return config.Parse([]byte("stateDir: " + h.dir + "\n" + h.file))
}

func (h *host) object() *v1.Node {
	n, err := h.api.Tracker().Get(v1.SchemeGroupVersion.WithResource("nodes"), "", "n")
	h.must(err)
	return n.(*v1.Node)
}

func checkHost(c config.Config) error {
	if c.MaxPods == podsRefused {
		return errors.New("the host is too small\nfor that")
	}
	return nil
}

// start begins a process, which has not served yet.
func (h *host) start() {
	if h.starts++; h.starts > 100 {
		h.t.Fatal("noded restarts without end")
	}
	file, err := h.load()
	h.must(err)
	log := slog.New(slog.DiscardHandler)
	m, c, err := Start(file, h.load, checkHost, log)
	h.must(err)
	h.running = c
	n := &feature.Node{Name: "n", Log: log, Kube: h.api, Config: func() config.Config { return h.running },
		CheckNextStart: func() error { _, err := m.LoadConfig(); return err }}
	h.process = follower{m, Daemon{Node: n, Check: h.check, CanCheck: h.knowsPods, Object: h.object, Reload: h.reload,
		FailingServices: h.failingServices, Serving: h.serving}}
}

func (h *host) serving() error {
	if h.running.MaxPods == podsHang {
		return errors.New("the loop is stuck")
	}
	return nil
}

func (h *host) knowsPods() bool { return !time.Now().Before(h.knowsPodsAt) }

func (h *host) check(c config.Config) error {
	if h.knowsPods() && c.MaxPods == 1 {
		return errors.New("the pods do not fit")
	}
	return checkHost(c)
}

func (h *host) failingServices() map[string]error {
	failing := map[string]error{"default/broken": errors.New("it fails in every mode")}
	if h.running.Proxy.Scheduler == "mh" {
		failing["default/web"] = errors.New("load ip_vs_mh")
	}
	return failing
}

func (h *host) reload(context.Context) error {
	next, err := h.process.LoadConfig()
	h.must(err)
	if next.Proxy.Mode == "ipvs" {
		return errors.New("no module")
	}
	h.running.Proxy, h.running.LogLevel = next.Proxy, next.LogLevel
	return nil
}

// boot starts noded until it serves. It needs no peer.
func (h *host) boot() {
	for {
		switch h.start(); h.running.MaxPods {
		case podsCrash:
		case podsExit:
			h.process.Stopped(errors.New("no memory"))
		default:
			err := h.process.decideTrial(context.Background(), h.process.Node, h.process.Serving)
			if !errors.Is(err, feature.ErrRestart) {
				h.must(err)
				return
			}
			h.process.Stopped(nil)
		}
	}
}

// follow delivers values until noded stops restarting, and returns its report.
func (h *host) follow(values map[string]string) (report nodesettings.Report, err error) {
	wanted := resolved(values)
	for {
		if err = h.process.applyAndReport(context.Background(), &wanted); !errors.Is(err, feature.ErrRestart) {
			break
		}
		h.process.Stopped(nil)
		h.boot()
	}
	if text, exists := h.object().Annotations[nodesettings.ReportAnnotation]; exists {
		h.must(json.Unmarshal([]byte(text), &report))
	}
	return report, err
}

func (h *host) settle(values map[string]string) nodesettings.Report {
	h.t.Helper()
	report, err := h.follow(values)
	h.must(err)
	return report
}

func resolved(values map[string]string) nodesettings.Resolved {
	r := nodesettings.Resolved{Values: nodesettings.Values{}}
	for key, value := range values {
		r.Values[key] = []byte(value)
	}
	return r
}

func TestProperty_ANodeSettlesAndReportsTheTruth(t *testing.T) {
	choices := []struct {
		key    string
		values []string
	}{
		{"maxPods", []string{"", "50", "60", "901", "902", "903", "904"}},
		{"seccompDefault", []string{"", "true", "false"}},
		{"proxy.mode", []string{"", `"iptables"`, `"ipvs"`}},
		{"proxy.scheduler", []string{"", `"lc"`, `"mh"`}},
		{"logLevel", []string{"", `"debug"`}},
		{"evictionHard", []string{"", `{"memory.available":"1Gi"}`}},
	}
	files := []string{"", "maxPods: 70", "logLevel: warn", "evictionSoft: {memory.available: 500Mi}\nevictionSoftGracePeriod: {memory.available: 1m}"}
	parent := t.TempDir()
	property.Check(t, 60, func(t *rapid.T) {
		rapid.SyncTest(t, func(t *rapid.T) {
			dir, err := os.MkdirTemp(parent, "")
			if err != nil {
				t.Fatal(err)
			}
			h := newHost(t, dir, "")
			for range rapid.IntRange(1, 5).Draw(t, "changes") {
				if h.starts = 0; rapid.Bool().Draw(t, "edit") {
					h.file = rapid.SampledFrom(files).Draw(t, "file")
					h.boot()
				}
				values := map[string]string{}
				for _, c := range choices {
					if value := rapid.SampledFrom(c.values).Draw(t, c.key); value != "" {
						values[c.key] = value
					}
				}
				h.checkSettled(values, h.settle(values))
			}
		})
	})
}

func (h *host) checkSettled(values map[string]string, report nodesettings.Report) {
	wanted := resolved(values).Values
	if h.running.MaxPods >= podsRefused || h.running.Proxy.Mode == "ipvs" || h.running.Proxy.Scheduler == "mh" || report.Digest != wanted.Digest() {
		h.t.Fatalf("noded runs with %d pods in the mode %s, and reports %+v", h.running.MaxPods, h.running.Proxy.Mode, report)
	}
	explained := report.OwnKeys
	for _, r := range report.Refusals {
		explained = slices.Concat(explained, r.Keys)
	}
	if keys := without(wanted.Differing(h.running), explained); len(keys) > 0 {
		h.t.Fatalf("the keys %v are not in effect, and the report %+v does not name them", keys, report)
	}
	if keys := without(report.OwnKeys, h.running.Written); len(keys) > 0 {
		h.t.Fatalf("the report says that noded.yaml has %v", keys)
	}
	// A reboot without a peer changes nothing, and the same values then cost no restart and no request.
	before := h.running
	h.starts = 0
	h.api.ClearActions()
	h.boot()
	if keys := config.Changed(before, h.running); len(keys) > 0 {
		h.t.Fatalf("a reboot has changed %v", keys)
	}
	if again := h.settle(values); h.starts != 1 || len(h.api.Actions()) > 0 {
		h.t.Fatalf("got %d starts and the report %+v after %+v, want one start and no request", h.starts, again, report)
	}
}

func TestFollow_TakesBackWhatTheHostCannotRun(t *testing.T) {
	for _, c := range []struct {
		key, value, reason string
		starts             int
	}{
		{"maxPods", "901", "the host is too small; for that", 0},
		{"maxPods", "902", "noded did not start with the new value: no memory", maxStarts + 1},
		{"maxPods", "903", "it crashed or was killed", maxStarts + 1},
		{"maxPods", "904", "noded did not serve with the new value: the loop is stuck", 2},
		{"proxy.mode", `"ipvs"`, "no module", 0},
		{"proxy.scheduler", `"mh"`, "the Service default/web had no rules with the new value: load ip_vs_mh", 0},
	} {
		synctest.Test(t, func(t *testing.T) {
			h := newHost(t, t.TempDir(), "")
			values := map[string]string{"maxPods": "50", "proxy.mode": `"iptables"`}
			h.settle(values)
			values[c.key] = c.value
			for range 2 { // The second attempt follows `systemctl reload noded`.
				h.starts = 0
				refusals := h.settle(values).Refusals
				if len(refusals) != 1 || !slices.Equal(refusals[0].Keys, []string{c.key}) || !strings.Contains(refusals[0].Reason, c.reason) {
					t.Errorf("%+v: got the refusals %+v", c, refusals)
				}
				if h.running.MaxPods != 50 || h.running.Proxy.Mode != "iptables" || h.running.Proxy.Scheduler != "rr" || h.starts != c.starts || len(h.process.warnings("n")) != 1 {
					t.Errorf("%+v: got %d pods, the mode %s, %d starts and %v", c, h.running.MaxPods, h.running.Proxy.Mode, h.starts, h.process.warnings("n"))
				}
				h.process.Retry()
			}
			if report := h.settle(nil); h.running.MaxPods != 110 || len(h.object().Annotations) > 0 {
				t.Errorf("%+v: got %d pods and %+v without settings, want the default and no report", c, h.running.MaxPods, report)
			}
		})
	}
}

func TestFollow_ChecksOnlyOnceThePodsAreKnown(t *testing.T) {
	for wait, reason := range map[time.Duration]string{time.Second: "the pods do not fit", time.Hour: "cannot check"} {
		synctest.Test(t, func(t *testing.T) {
			h := newHost(t, t.TempDir(), "")
			h.knowsPodsAt = time.Now().Add(wait)
			report, err := h.follow(map[string]string{"maxPods": "1"})
			if h.running.MaxPods != 110 || len(report.Refusals) != 1 || !strings.Contains(report.Refusals[0].Reason, reason) || (err != nil) != (wait > checkTimeout) {
				t.Errorf("after %s: got %d pods, %+v and %v, want the default and the reason %q", wait, h.running.MaxPods, report, err, reason)
			}
		})
	}
}

func TestFollow_RestartsOnlyIfItMust(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		h := newHost(t, t.TempDir(), "maxPods: 110")
		h.settle(nil)
		if entries, _ := os.ReadDir(h.dir); len(entries) > 0 || len(h.api.Actions()) > 0 {
			t.Errorf("got the files %v and the requests %v without settings, want none", entries, h.api.Actions())
		}
		report := h.settle(map[string]string{"maxPods": "50", "logLevel": `"debug"`, "seccompDefault": "false"})
		if h.starts != 1 || h.running.LogLevel != "debug" || h.running.MaxPods != 110 || !slices.Equal(report.OwnKeys, []string{"maxPods"}) {
			t.Errorf("got %d starts, the level %s, %d pods and %+v", h.starts, h.running.LogLevel, h.running.MaxPods, report)
		}
		file, _ := h.load()
		_, sources, err := Effective(file)
		if err != nil || sources["maxPods"] != "noded.yaml, instead of the site's 50" || sources["logLevel"] != "the site" {
			t.Errorf("got the sources %v and %v", sources, err)
		}
	})
}

func TestStart_AValueThatTheFileHidGoesOnTrial(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		h, values := newHost(t, t.TempDir(), "maxPods: 70"), map[string]string{"maxPods": "903"}
		h.settle(values)
		h.file = ""
		h.boot()
		if report := h.settle(values); h.running.MaxPods != 110 || len(report.Refusals) != 1 {
			t.Errorf("got %d pods and %+v, want the default and a refusal", h.running.MaxPods, report)
		}
	})
}

func TestFollow_WaitsWhileTheFileIsInvalid(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		h, values := newHost(t, t.TempDir(), ""), map[string]string{"maxPods": "50"}
		h.file = "colour: red"
		if report, err := h.follow(values); err == nil || h.starts != 1 || len(report.Refusals) != 1 || !strings.Contains(report.Refusals[0].Reason, "colour") {
			t.Errorf("got %+v and %v after %d starts, want the file's error and no restart", report, err, h.starts)
		}
		h.file = ""
		if report := h.settle(values); h.running.MaxPods != 50 || len(report.Refusals) > 0 {
			t.Errorf("got %d pods and %+v, want 50 pods", h.running.MaxPods, report)
		}
	})
}

func TestStart_AJoinedNodeHasTheValuesAtOnce(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		h := newHost(t, t.TempDir(), "")
		h.must(saveFirstTrial(h.dir, resolved(map[string]string{"maxPods": "901", "seccompDefault": "true"})))
		for range 2 * maxStarts { // Orderly stops do not count against a trial.
			h.start()
			if !h.running.SeccompDefault || h.running.MaxPods != 110 || len(h.process.warnings("n")) != 1 {
				t.Fatalf("got %+v and %v, want seccomp and a warning about maxPods", h.running, h.process.warnings("n"))
			}
			h.process.Stopped(nil)
		}
	})
}

func TestStart_ADamagedFileIsReportedAndReplaced(t *testing.T) {
	for _, content := range []string{"{", `{"format":2}`} {
		synctest.Test(t, func(t *testing.T) {
			h := newHost(t, t.TempDir(), "")
			h.must(os.WriteFile(filepath.Join(h.dir, fileName), []byte(content), 0o600))
			if h.boot(); len(h.process.warnings("n")) != 1 {
				t.Errorf("%s: got %v, want a warning", content, h.process.warnings("n"))
			}
			h.settle(nil)
			if _, err := readState(h.dir); err != nil || len(h.process.warnings("n")) > 0 {
				t.Errorf("%s: got %v and %v, want a new file", content, err, h.process.warnings("n"))
			}
		})
	}
}
