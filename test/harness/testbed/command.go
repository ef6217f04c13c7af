package testbed

import (
	"context"
	"encoding/json"
	"fmt"
	"io"
	"os"
	"os/exec"
	"strconv"
	"strings"
	"testing"
	"time"
)

// commandTimeout makes a hung command fail with the output that it has printed.
const commandTimeout = 15 * time.Minute

// Result is the outcome of a command. Its outputs are not trimmed.
type Result struct {
	Stdout, Stderr string
	// ExitCode is -1 if the command did not start or was killed.
	ExitCode int
}

// Output returns the standard output followed by the standard error, trimmed.
func (r Result) Output() string { return strings.TrimSpace(r.Stdout + r.Stderr) }

// capture runs a command. Its error begins with description and contains both outputs.
func capture(command *exec.Cmd, description string) (Result, error) {
	var stdout, stderr strings.Builder
	command.Stdout, command.Stderr = &stdout, &stderr
	err := runAsChild(command)
	result := Result{stdout.String(), stderr.String(), command.ProcessState.ExitCode()}
	if err != nil {
		err = fmt.Errorf("%s: %w\n%s", description, err, result.Output())
	}
	return result, err
}

// Exec runs a script with `sh -eu` as root on the host. stdin may be nil. In the script, kubectl on a peer acts as the
// administrator, apt asks no questions, $ADDRESS is the host's IP address, and $NET is Fleet.Net. The error contains both
// outputs and wraps the *exec.ExitError.
func (h Host) Exec(ctx context.Context, stdin io.Reader, script string) (Result, error) {
	ctx, cancel := context.WithTimeout(ctx, commandTimeout)
	defer cancel()
	command := h.bed.Fleet.Command(ctx, "in", strconv.Itoa(h.Number), "env", "KUBECONFIG="+adminKubeconfig,
		"DEBIAN_FRONTEND=noninteractive", "ADDRESS="+h.Addr(), "NET="+h.bed.Fleet.Net, "sh", "-euc", script)
	command.Stdin = stdin
	return capture(command, h.Name()+": "+script)
}

// Try runs a script like Exec, and returns its trimmed standard output. It returns an error unless the script succeeds
// and prints each of texts on either output.
func (h Host) Try(script string, texts ...string) (string, error) {
	result, err := h.Exec(context.Background(), nil, script)
	if err == nil {
		err = h.checkOutput(script, result, texts)
	}
	return strings.TrimSpace(result.Stdout), err
}

// Run is like Try, but fails the test on an error.
func (h Host) Run(t testing.TB, script string, texts ...string) string {
	t.Helper()
	out, err := h.Try(script, texts...)
	Must(t, err)
	return out
}

// ExpectFailure runs a script that must fail and print each of texts. It returns both outputs.
func (h Host) ExpectFailure(t testing.TB, script string, texts ...string) string {
	t.Helper()
	result, err := h.Exec(context.Background(), nil, script)
	if result.ExitCode <= 0 {
		t.Fatalf("%s: %s\ngot the error %v and\n%s\nwant an exit code above 0 and %q", h, script, err, result.Output(), texts)
	}
	Must(t, h.checkOutput(script, result, texts))
	return result.Output()
}

func (h Host) checkOutput(script string, result Result, texts []string) error {
	for _, text := range texts {
		if !strings.Contains(result.Stdout+result.Stderr, text) {
			return fmt.Errorf("%s: %s\ngot\n%s\nwant %q", h, script, result.Output(), text)
		}
	}
	return nil
}

// Decode runs a command that prints JSON. It accepts the exit code 2, with which a status command reports warnings.
func Decode[T any](h Host, command string) (value T, err error) {
	result, err := h.Exec(context.Background(), nil, command)
	if err != nil && result.ExitCode != 2 {
		return value, err
	}
	if err := json.Unmarshal([]byte(result.Stdout), &value); err != nil {
		return value, fmt.Errorf("%s: %s: %w\n%s", h, command, err, result.Output())
	}
	return value, nil
}

// WriteFile writes a file on the host.
func (h Host) WriteFile(t testing.TB, path, content string) {
	t.Helper()
	_, err := h.Exec(context.Background(), strings.NewReader(content), "cat >"+Quote(path))
	Must(t, err)
}

// CopyFile copies the content of a file of this machine to a path on the host.
func (h Host) CopyFile(t testing.TB, source, path string) {
	t.Helper()
	file, err := os.Open(source)
	Must(t, err)
	defer file.Close()
	_, err = h.Exec(context.Background(), file, "cat >"+Quote(path))
	Must(t, err)
}
