package main

import (
	"context"
	"fmt"
	"os"
	"os/exec"
	"strings"
	"sync/atomic"
	"syscall"
	"time"
)

// run runs a program with the cluster's clock for at most five minutes and returns its stdout. An error includes stdout
// and stderr.
func (c *cluster) run(name string, args ...string) (string, error) {
	ctx, cancel := context.WithTimeout(context.Background(), 5*time.Minute)
	defer cancel()
	cmd := exec.CommandContext(ctx, name, args...)
	cmd.WaitDelay = 5 * time.Second
	var out, errs strings.Builder
	cmd.Stdout, cmd.Stderr = &out, &errs
	release, err := c.clock.start(cmd)
	if err != nil {
		return "", err
	}
	err = cmd.Wait()
	release()
	if err != nil {
		err = fmt.Errorf("%s: %w: %s%s", strings.Join(append([]string{name}, args...), " "), err, errs.String(), out.String())
	}
	return out.String(), err
}

func logPath(name string) string { return "/var/log/years-" + name }

// supervise keeps a daemon running, as systemd does. The func that it returns restarts it.
func (c *cluster) supervise(name string, args ...string) (restart func() error) {
	var now atomic.Pointer[os.Process]
	var restartRequested atomic.Bool
	go func() {
		for {
			err := c.runDaemon(&now, name, args...)
			if !restartRequested.Swap(false) {
				fmt.Printf("  %s ended by itself and is started again: %v\n", name, err)
			}
			time.Sleep(time.Second)
		}
	}()
	return func() error {
		restartRequested.Store(true)
		return now.Load().Signal(syscall.SIGTERM)
	}
}

func (c *cluster) runDaemon(now *atomic.Pointer[os.Process], name string, args ...string) error {
	log, err := os.OpenFile(logPath(name), os.O_CREATE|os.O_APPEND|os.O_WRONLY, 0o600)
	if err != nil {
		return err
	}
	defer log.Close()
	cmd := exec.Command(name, args...)
	cmd.Stdout, cmd.Stderr = log, log
	release, err := c.clock.start(cmd)
	if err != nil {
		return err
	}
	defer release()
	now.Store(cmd.Process)
	return cmd.Wait()
}

// printDiagnostics shows what an operator would look at.
func (c *cluster) printDiagnostics() {
	for _, cmd := range [][]string{
		{"controld", "status"}, {"controld", "certificates"}, {"noded", "status"},
		{"kubectl", "--kubeconfig", adminKubeconfigPath, "--request-timeout=10s", "get", "nodes,pods", "-A", "-o", "wide"},
		{"kubectl", "--kubeconfig", adminKubeconfigPath, "--request-timeout=10s", "get", "events", "-A"},
		{"tail", "-n", "60", logPath("controld")}, {"tail", "-n", "60", logPath("noded")}, {"tail", "-n", "10", logPath("containerd")},
	} {
		out, err := c.run(cmd[0], cmd[1:]...)
		fmt.Printf("--- %s\n%s", strings.Join(cmd, " "), out)
		if err != nil {
			fmt.Println(err)
		}
	}
}
