package main

import (
	"bufio"
	"context"
	"errors"
	"flag"
	"fmt"
	"io"
	"os"
	"os/exec"
	"os/signal"
	"path/filepath"
	"slices"
	"syscall"
	"time"
)

var errNoTests = errors.New("no test passed: check the build tags, the -run pattern and the reasons for skips")

// run implements the run command.
func run(screen io.Writer, args []string) error {
	flags := flag.NewFlagSet("run", flag.ContinueOnError)
	logPath := flags.String("log", "", "the file for the whole output")
	prefix := flags.String("results", "", "the path of the result files, without an extension")
	wantTests := flags.Bool("want-tests", false, "fail unless at least one test passes")
	if err := flags.Parse(args); err != nil {
		return err
	}
	command := flags.Args()
	if len(command) == 0 || *logPath == "" || *prefix == "" {
		return errors.New("run needs -log, -results and a command")
	}
	log, err := os.Create(*logPath)
	if err != nil {
		return err
	}
	defer log.Close()
	events, err := os.Create(*prefix + ".json")
	if err != nil {
		return err
	}
	defer events.Close()
	if err := os.RemoveAll(*prefix + ".failed"); err != nil {
		return err
	}

	r := newReport(filepath.Base(*prefix), screen, log, events)
	r.listTests = slices.Contains(command, "-v") || slices.Contains(command, "-test.v")
	r.show(fmt.Sprintf("== %s (log: %s)\n", r.name, *logPath))
	err = follow(command, r)
	if err == nil && *wantTests && r.counts["pass"] == 0 {
		err = errNoTests
	}
	if err == nil {
		r.show(fmt.Sprintf("== %s passed in %s\n", r.name, r.totals()))
		return r.writeErr
	}
	failures := fmt.Sprintf("== %s failed (%v) after %s; from %s:\n%s", r.name, err, r.totals(), *logPath, r.failures())
	r.show(failures)
	return errors.Join(err, os.WriteFile(*prefix+".failed", []byte(failures), 0o644))
}

// follow runs the command and passes each line of its output to the report. After an interrupt it keeps reading, so
// that the command can clean up.
func follow(command []string, r *report) error {
	interrupted, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	defer stop()
	reader, writer := io.Pipe()
	cmd := exec.Command(command[0], command[1:]...)
	cmd.Stdout, cmd.Stderr = writer, writer
	cmd.WaitDelay = 10 * time.Second // A fleet that the command leaves running may hold the pipe open.
	if err := cmd.Start(); err != nil {
		return err
	}
	// The signal usually reaches the whole process group, and a second one would end a script's cleanup. It is
	// therefore passed on only after a delay. That fails only if the command has ended by then.
	defer context.AfterFunc(interrupted, func() {
		time.Sleep(30 * time.Second)
		_ = cmd.Process.Signal(syscall.SIGTERM)
	})()
	result := make(chan error, 1)
	go func() {
		result <- cmd.Wait()
		writer.Close()
	}()
	lines := make(chan string)
	go readLines(reader, lines)
	for ticks := time.Tick(5 * time.Second); ; {
		select {
		case <-ticks:
			r.showProgressIfQuiet()
		case line, open := <-lines:
			if open {
				r.add(line)
			} else if err := <-result; errors.Is(err, exec.ErrWaitDelay) {
				return nil
			} else {
				return err
			}
		}
	}
}

// readLines sends lines of any length, with their line ends, and closes the channel at the end of the input.
func readLines(input io.Reader, lines chan<- string) {
	defer close(lines)
	for buffered := bufio.NewReader(input); ; {
		line, err := buffered.ReadString('\n')
		if line != "" {
			lines <- line
		}
		if err != nil {
			return
		}
	}
}
