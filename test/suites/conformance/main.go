package main

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"io"
	"maps"
	"os"
	"os/signal"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"time"

	"github.com/tripod-cluster/tripod/test/fleet"
	"github.com/tripod-cluster/tripod/test/harness/testbed"
)

// options are the flags.
type options struct {
	bin, images, hostImages, kubectl, out string
	focus, skip, podsOn                   string
	resume, quick, others, node, table    bool
	procs                                 int
	kill                                  time.Duration
}

func main() {
	var o options
	flag.StringVar(&o.bin, "bin", "", "directory of e2e.test and ginkgo")
	flag.StringVar(&o.images, "images", "", "directory of the image archives")
	flag.StringVar(&o.hostImages, "host-images", "/srv/images/conformance", "the same directory as hosts see it")
	flag.StringVar(&o.kubectl, "kubectl", "", "the kubectl that tests run")
	flag.StringVar(&o.out, "out", "", "directory of results")
	flag.StringVar(&o.focus, "focus", "", "run only conformance tests whose name matches this regular expression")
	flag.StringVar(&o.skip, "skip", "", "and does not match this one")
	flag.StringVar(&o.podsOn, "pods-on", "", "run all pods on this node, which must have the images already, and check that they ran there")
	flag.BoolVar(&o.resume, "resume", false, "run what failed or did not run last time; keep the other results")
	flag.BoolVar(&o.quick, "quick", false, "run the tests of quick.txt, some of every SIG")
	flag.BoolVar(&o.others, "others", false, "upstream's other tests, those that any cluster can run, in place of conformance")
	flag.BoolVar(&o.node, "node", false, "with -others: those of test/e2e_node, on host 1; its program and ginkgo are in node/ of -images")
	flag.BoolVar(&o.table, "table", false, "run nothing; regenerate the table in docs/reference/conformance.md from what earlier runs recorded, and from the results in -out, if given")
	flag.IntVar(&o.procs, "procs", 4, "tests at a time")
	flag.DurationVar(&o.kill, "kill", 0, "kill the peers in rotation at this interval while the tests run; 0: never")
	flag.Parse()
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	defer stop()
	good, err := run(ctx, o, os.Stdout)
	switch {
	case err != nil:
		fmt.Fprintln(os.Stderr, "conformance:", err)
		os.Exit(2)
	case !good:
		os.Exit(1)
	}
}

// run does what o asks for, and tells whether everything went as expected.txt says.
func run(ctx context.Context, o options, screen io.Writer) (good bool, err error) {
	here := filepath.Join(fleet.Top(), "test", "suites", "conformance")
	if o.table {
		return true, rewriteTable(here, o.out)
	}
	for name, value := range map[string]*string{"-bin": &o.bin, "-images": &o.images, "-kubectl": &o.kubectl, "-out": &o.out} {
		if *value == "" {
			return false, fmt.Errorf("%s is missing; make suite NAME=conformance gives all flags", name)
		}
		if *value, err = filepath.Abs(*value); err != nil {
			return false, err
		}
	}
	if o.podsOn != "" && (o.node || o.kill > 0) {
		return false, errors.New("-pods-on cannot be combined with -node or -kill")
	}
	list := "expected.txt"
	if o.others {
		list = othersList
	}
	causes, err := readExpected(filepath.Join(here, list))
	if err != nil {
		return false, err
	}
	c, err := testbed.FromEnv()
	if err != nil {
		return false, err
	}
	s := suite{cluster: c, bin: o.bin, kubectl: o.kubectl, out: o.out, screen: screen}
	if s.drivers, err = filepath.Glob(filepath.Join(here, "drivers", "*.yaml")); err != nil {
		return false, err
	}
	var all []string
	if o.node {
		all, err = listNodeTests(ctx, filepath.Join(o.images, "node"))
	} else {
		all, err = s.list(ctx)
	}
	if err != nil {
		return false, err
	}
	ofOther := func(name string) bool { return strings.HasPrefix(name, nodeTestPrefix) != o.node }
	if names := slices.DeleteFunc(unknown(maps.Keys(causes), all), ofOther); len(names) > 0 {
		return false, fmt.Errorf("%s lists tests that this Kubernetes version does not have:\n  %s", list, strings.Join(names, "\n  "))
	}
	images, err := readArchives(o.images)
	if err != nil {
		return false, err
	}
	kind := isConformance
	if o.others {
		e, err := detectEnvironment(c, images, o.podsOn != "")
		if err != nil {
			return false, err
		}
		kind = nonConformanceFilter(e)
	}
	rs, todo, err := selection(o, here, all, kind)
	if err != nil {
		return false, err
	}
	finish := func() (bool, error) {
		good, err := report(ctx, c, o.out, rs, causes, screen)
		if err != nil || !o.others {
			return good, err
		}
		return good, recordResults(here, all, rs, causes)
	}
	if o.podsOn != "" {
		err := withPodsOnNode(ctx, c, o.podsOn, screen, func() error { return s.attempt(ctx, rs, todo, causes, o.procs) })
		if err != nil {
			return false, err
		}
		return finish()
	}
	if err := preload(ctx, c, images, o.hostImages, screen); err != nil {
		return false, err
	}
	if o.others {
		if err := addRuntimeHandler(ctx, c); err != nil {
			return false, err
		}
	}
	if o.others && !o.node {
		s.sshKey = filepath.Join(o.out, "ssh-key")
		if err := serveSSH(ctx, c, s.sshKey); err != nil {
			return false, err
		}
		undo, err := overcommitPools(ctx, c)
		if err != nil {
			return false, err
		}
		defer func() {
			if err := undo(); err != nil {
				fmt.Fprintf(screen, "the hosts' pools are still overcommitted: %v\n", err)
			}
		}()
		restoreRole, err := makeWorkerNode(c)
		if err != nil {
			return false, err
		}
		defer func() {
			if err := restoreRole(); err != nil {
				_, _ = fmt.Fprintf(screen, "one node still lacks its control-plane role: %v\n", err)
			}
		}()
	}
	takeBack, err := lendRegistry(ctx, c, images)
	if err != nil {
		return false, err
	}
	defer func() {
		if err := takeBack(); err != nil {
			fmt.Fprintf(screen, "the registry for the tests was not removed: %v\n", err)
		}
	}()
	if o.node {
		token, undo, err := reduceToOneNode(ctx, c)
		if err != nil {
			return false, err
		}
		defer func() {
			if err := undo(); err != nil {
				fmt.Fprintf(screen, "the other nodes are not back: %v\n", err)
			}
		}()
		port, err := serveReadOnlyPort(c)
		if err != nil {
			return false, err
		}
		defer port.Close()
		s.node = &nodeRunner{o.hostImages + "/node", token}
	}
	if o.kill > 0 {
		killing, stop := context.WithCancel(ctx)
		killed := make(chan int)
		go func() { killed <- newKills(c, o.kill, screen).run(killing) }()
		defer func() {
			stop()
			fmt.Fprintf(screen, "peers killed during the run: %d\n", <-killed)
		}()
	}
	if err := s.attempt(ctx, rs, todo, causes, o.procs); err != nil {
		return false, err
	}
	return finish()
}

// selection returns the records of this run and the tests of them that are to run.
func selection(o options, here string, all []string, kind func(name string) bool) (rs records, todo []string, err error) {
	if o.resume {
		if rs, err = load(o.out); err != nil {
			return nil, nil, err
		}
		if todo, err = choose(rs.unfinished(), kind, o.focus, o.skip); err != nil {
			return nil, nil, err
		}
		return rs, todo, nil
	}
	from := all
	if o.quick {
		if from, err = readNames(filepath.Join(here, "quick.txt")); err != nil {
			return nil, nil, err
		}
		if names := unknown(slices.Values(from), all); len(names) > 0 {
			return nil, nil, fmt.Errorf("quick.txt lists tests that this Kubernetes version does not have:\n  %s", strings.Join(names, "\n  "))
		}
	}
	if todo, err = choose(from, kind, o.focus, o.skip); err != nil {
		return nil, nil, err
	}
	if len(todo) == 0 {
		return nil, nil, fmt.Errorf("no such test matches focus %q and not skip %q", o.focus, o.skip)
	}
	if err := os.RemoveAll(o.out); err != nil {
		return nil, nil, err
	}
	return newRecords(todo), todo, os.MkdirAll(o.out, 0o755)
}

// attempt runs tests into rs: side by side, then those that need the cluster alone, then once more those that failed
// and should not have. A test that passes is saved as it ends, since ginkgo reports when all have: a run that is cut off
// loses none of them.
func (s suite) attempt(ctx context.Context, rs records, tests []string, causes map[string]string, procs int) error {
	part := func(name string, tests []string, procs, attempt int) error {
		if len(tests) == 0 || ctx.Err() != nil {
			return nil
		}
		got, err := s.run(ctx, name, tests, procs, func(r result) error {
			rs.put(attempt, r)
			return rs.save(s.out)
		})
		if err != nil {
			return err
		}
		rs.put(attempt, got...)
		return rs.save(s.out)
	}
	if err := rs.save(s.out); err != nil {
		return err
	}
	parallel, serial := split(tests)
	if err := part("parallel", parallel, procs, 1); err != nil {
		return err
	}
	if err := part("serial", serial, 1, 1); err != nil {
		return err
	}
	again := slices.DeleteFunc(rs.failures(causes), func(name string) bool { return !slices.Contains(tests, name) })
	return part("again", again, 1, 2)
}

// report writes what a run leaves, and tells whether it went as expected.
func report(ctx context.Context, c testbed.Cluster, out string, rs records, causes map[string]string, screen io.Writer) (good bool, err error) {
	if err := rs.writeJUnit(filepath.Join(out, "junit.xml")); err != nil {
		return false, err
	}
	page, err := os.Create(filepath.Join(out, "summary.txt"))
	if err != nil {
		return false, err
	}
	defer page.Close()
	wrong := judge(rs, causes)
	if len(wrong) > 0 {
		if err := c.Collect(context.WithoutCancel(ctx), filepath.Join(out, "fleet")); err != nil {
			fmt.Fprintln(screen, err)
		}
	}
	summarize(io.MultiWriter(page, screen), rs, causes)
	return len(wrong) == 0 && ctx.Err() == nil, page.Close()
}
