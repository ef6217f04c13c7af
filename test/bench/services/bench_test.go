//go:build system

package services

import (
	"cmp"
	"fmt"
	"os"
	"runtime"
	"slices"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/tripod-cluster/tripod/dataplane/modes"
)

// settings are the options of a run. doc.go lists their environment variables.
type settings struct {
	resultsDir, kubeProxy string
	modes                 []string
	sizes                 []int
	maxGuestSize          int
	rounds                int
	limit                 time.Duration
}

func readSettings(t *testing.T) settings {
	s := settings{resultsDir: os.Getenv("TRIPOD_BENCH"), kubeProxy: os.Getenv("TRIPOD_BENCH_PEER"), rounds: 21}
	defaultModes, defaultSizes := strings.Join(modes.All, ","), "1000,10000"
	if s.resultsDir == "" {
		defaultModes, defaultSizes, s.rounds = "nftables,iptables", "50", 2
	}
	if s.kubeProxy == "none" {
		s.kubeProxy = ""
	}
	s.modes = strings.Split(cmp.Or(os.Getenv("TRIPOD_BENCH_MODES"), defaultModes), ",")
	for _, mode := range s.modes {
		if !slices.Contains(modes.All, mode) {
			t.Fatalf("TRIPOD_BENCH_MODES: got %q, want one of %v", mode, modes.All)
		}
	}
	sizes := func(variable, defaults string) (out []int) {
		for size := range strings.SplitSeq(cmp.Or(os.Getenv(variable), defaults), ",") {
			n, err := strconv.Atoi(size)
			if err != nil || n < 1 {
				t.Fatalf("%s: got %q, want a positive number of Services", variable, size)
			}
			out = append(out, n)
		}
		return out
	}
	s.sizes, s.maxGuestSize = sizes("TRIPOD_BENCH_SERVICES", defaultSizes), slices.Max(sizes("TRIPOD_BENCH_GUEST_MAX", "1000"))
	var err error
	if s.limit, err = time.ParseDuration(cmp.Or(os.Getenv("TRIPOD_BENCH_LIMIT"), "3m")); err != nil {
		t.Fatalf("TRIPOD_BENCH_LIMIT: %v", err)
	}
	return s
}

func TestBench(t *testing.T) {
	if os.Getenv("TRIPOD_GUEST") != "" {
		runGuestJob(t)
		return
	}
	t.Run("services", benchServices)
}

func benchServices(t *testing.T) {
	s := readSettings(t)
	var r report
	compare := func(j job, mode string, nftables measurements) {
		inGuest := mode == modes.IPVS
		c := comparison{mode: mode, services: j.Services, tripod: nftables, nftables: nftables}
		if j.Mode = mode; mode != modes.NFTables {
			c.tripod = runJob(t, j, inGuest)
		}
		if s.kubeProxy != "" {
			j.KubeProxy, j.IPTables = s.kubeProxy, iptablesNFT
			c.kubeProxy = runJob(t, j, inGuest)
			if mode == modes.IPTables {
				j.IPTables = iptablesLegacy
				c.kubeProxyLegacy = runJob(t, j, inGuest)
			}
		}
		if r = append(r, c); s.resultsDir != "" {
			must(t, r.write(s.resultsDir))
		}
	}
	for _, size := range s.sizes {
		j := job{Mode: modes.NFTables, Services: size, Rounds: s.rounds, Limit: s.limit}
		nftables := sync.OnceValue(func() measurements { return runJob(t, j, false) })
		for _, mode := range s.modes {
			if mode != modes.IPVS {
				compare(j, mode, nftables())
			}
		}
	}
	if slices.Contains(s.modes, modes.IPVS) {
		j := job{Mode: modes.NFTables, Services: min(slices.Max(s.sizes), s.maxGuestSize), Rounds: guestRounds, Limit: s.limit}
		compare(j, modes.IPVS, runJob(t, j, true))
	}
	fmt.Print(r)
}

// awaitIdleMachine waits up to 15 s for idle CPUs. The kernel frees the previous job's rules in the background.
func awaitIdleMachine(t *testing.T) {
	busySeconds := func() float64 {
		text, err := os.ReadFile("/proc/uptime")
		must(t, err)
		var uptime, idle float64
		_, err = fmt.Sscan(string(text), &uptime, &idle)
		must(t, err)
		return uptime*float64(runtime.NumCPU()) - idle
	}
	for range 15 {
		before := busySeconds()
		if <-time.After(time.Second); busySeconds()-before < 0.3 {
			return
		}
	}
	t.Log("WARNING: the machine is busy, so the times will be too long")
}

// runJob runs a job as a subtest, which fails if Tripod's proxy times out.
func runJob(t *testing.T, j job, inGuest bool) (results measurements) {
	name, run := "tripod", measure
	if j.KubeProxy != "" {
		name = "kube-proxy"
	}
	if j.IPTables == iptablesLegacy {
		name += "-legacy"
	}
	if inGuest {
		name, run = "guest-"+name, measureInGuest
	}
	t.Run(fmt.Sprintf("%s-%s-%d", name, j.Mode, j.Services), func(t *testing.T) {
		if j.KubeProxy != "" {
			useIPTablesVariant(t, j.IPTables)
		}
		if !inGuest && os.Getenv("TRIPOD_BENCH") != "" {
			awaitIdleMachine(t)
		}
		results = run(t, j)
		for step, m := range results {
			if m.TimedOut && j.KubeProxy == "" && step != peakMemory {
				t.Errorf("%s: got no response within %v", step, j.Limit)
			}
		}
	})
	return results
}
