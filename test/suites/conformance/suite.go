package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"maps"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"syscall"
	"time"

	"github.com/tripod-cluster/tripod/test/harness/testbed"
)

// suite runs upstream's programs against a cluster.
type suite struct {
	cluster testbed.Cluster
	bin     string // directory of e2e.test and ginkgo
	kubectl string
	drivers []string // definitions of CSI drivers, for which upstream has tests too
	out     string   // directory of results
	screen  io.Writer
	node    *nodeRunner // set only for e2e_node tests
	sshKey  string      // the key's file, if the hosts serve SSH
}

// list returns the names of all tests that e2e.test holds.
func (s suite) list(ctx context.Context) ([]string, error) {
	out, err := exec.CommandContext(ctx, filepath.Join(s.bin, "e2e.test"), append(s.define(), "-list-tests")...).Output()
	if err != nil {
		return nil, fmt.Errorf("e2e.test -list-tests: %w", err)
	}
	names := parseList(string(out))
	if len(names) == 0 {
		return nil, errors.New("e2e.test -list-tests names no test")
	}
	return names, nil
}

// define returns the flags of e2e.test that define the drivers.
func (s suite) define() (flags []string) {
	for _, d := range s.drivers {
		flags = append(flags, "--storage.testdriver="+d)
	}
	return flags
}

// run runs tests, so many at a time, in a directory of its own under out, and returns how they went. Tests that ctx
// keeps from running are missing. An error means that there are no results. passes is told of each test that passed,
// when it has.
func (s suite) run(ctx context.Context, name string, tests []string, procs int, passes func(result) error) ([]result, error) {
	dir := filepath.Join(s.out, name)
	fails := filepath.Join(s.out, "failed")
	for _, d := range []string{dir, fails} {
		if err := os.MkdirAll(d, 0o755); err != nil {
			return nil, err
		}
	}
	log, err := os.Create(filepath.Join(dir, "ginkgo.log"))
	if err != nil {
		return nil, err
	}
	defer log.Close()
	fmt.Fprintf(s.screen, "%s: %d tests, %d at a time; whole output: %s\n", name, len(tests), procs, log.Name())

	ours := map[string]string{}
	for _, name := range tests {
		ours[upstreamName(name)] = name
	}
	named := func(r result) result { r.Name = cmp.Or(ours[r.Name], r.Name); return r }
	flags := append([]string{"-v", "--no-color", "--timeout=24h", "--procs=" + strconv.Itoa(procs)}, focusFlags(slices.Sorted(maps.Keys(ours)))...)
	c := s.cluster.Command(ctx, s.command(flags, dir)...)
	// Asked to stop, ginkgo cleans up and reports what it has. Its processes that run tests side by side must be asked too,
	// each once: a second time stops the cleaning. So they are a group of their own, which a terminal does not reach.
	c.SysProcAttr = &syscall.SysProcAttr{Setpgid: true}
	c.Cancel = func() error { return syscall.Kill(-c.Process.Pid, syscall.SIGINT) }
	c.WaitDelay = 2 * time.Minute
	output, err := c.StdoutPipe()
	if err != nil {
		return nil, err
	}
	c.Stderr = c.Stdout
	if err := c.Start(); err != nil {
		return nil, err
	}
	p := &progress{out: s.screen, total: len(tests), streamed: procs == 1, passes: func(r result) error { return passes(named(r)) }}
	followErr := p.follow(output, log)
	ran := c.Wait()
	if followErr != nil {
		return nil, fmt.Errorf("read ginkgo's output: %w", followErr)
	}
	report := filepath.Join(dir, "junit_01.xml")
	if s.node != nil {
		err = s.node.fetchJUnitReport(ctx, s.cluster, report)
	}
	got, unread := readJUnit(report, fails)
	if err := cmp.Or(err, unread); err != nil {
		return nil, fmt.Errorf("ginkgo left no report (%w); it ended with %v, see the end of %s", err, ran, log.Name())
	}
	for i := range got {
		got[i] = named(got[i])
	}
	return got, nil
}

// command is what the fleet is to run: ginkgo with its flags, reporting to dir.
func (s suite) command(flags []string, dir string) []string {
	if s.node != nil {
		return s.node.command(flags)
	}
	run, provider := []string{"run"}, "skeleton"
	if s.sshKey != "" {
		run, provider = append(run, "env", "KUBE_SSH_USER=root", "KUBE_SSH_KEY_PATH="+s.sshKey), "local"
	}
	return slices.Concat(run, []string{filepath.Join(s.bin, "ginkgo")}, flags, []string{filepath.Join(s.bin, "e2e.test"), "--", "--provider=" + provider,
		"--kubeconfig=" + s.cluster.Kubeconfig(), "--kubectl-path=" + s.kubectl, "--num-nodes=" + strconv.Itoa(testbed.Hosts), "--minStartupPods=0", "--report-dir=" + dir,
		"--non-blocking-taints=node-role.kubernetes.io/control-plane,guest"}, s.define())
}
