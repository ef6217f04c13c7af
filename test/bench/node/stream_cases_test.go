//go:build cluster

package node

import (
	"bufio"
	"bytes"
	"context"
	"crypto/rand"
	"crypto/sha256"
	"fmt"
	"io"
	"net/http"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	corev1 "k8s.io/api/core/v1"

	"github.com/tripod-cluster/tripod/test/harness/testbed"
)

// tailLines is how many lines the row for a small log reads.
const tailLines = 10

func (r *benchFixture) streamCases() []streamCase {
	size, sizeText := r.streamMiB<<20, fmt.Sprintf("%d MiB", r.streamMiB)
	return []streamCase{
		{"exec: echo", execEcho},
		{fmt.Sprintf("logs: the last %d lines", tailLines), r.readLog(new(int64(tailLines)))},
		{fmt.Sprintf("logs: all %d lines", r.logLines), r.readLog(nil)},
		{"logs: follow a new line", followLog},
		{"port-forward: request on an open connection", forwardedRequest{path: "/healthz", want: []byte("ok\n")}.setUp},
		{"port-forward: request on a new connection", forwardedRequest{path: "/healthz", want: []byte("ok\n"), reconnect: true}.setUp},
		{"port-forward: download " + sizeText, forwardedRequest{path: fmt.Sprint("/size?n=", size), want: bytes.Repeat([]byte("a"), size)}.setUp},
		{"cp: " + sizeText + " to the pod", r.copyToPod},
		{"cp: " + sizeText + " from the pod", r.copyFromPod},
	}
}

func execEcho(t *testing.T, p streamPod) streamOperation {
	return streamOperation{run: func(int64) error {
		word := rand.Text()
		return p.checkExec(t, word+"\n", "echo", word)
	}}
}

// readLog reads the last lines of the shell container's log, or all of it if tail is nil.
func (r *benchFixture) readLog(tail *int64) func(*testing.T, streamPod) streamOperation {
	return func(t *testing.T, p streamPod) streamOperation {
		first := 0
		if tail != nil {
			first = r.logLines - int(*tail)
		}
		var want []byte
		for i := first; i < r.logLines; i++ {
			want = fmt.Appendf(want, logLineFormat+"\n", i)
		}
		var buffer bytes.Buffer
		read := func() error {
			stream, err := p.client.CoreV1().Pods(p.namespace).GetLogs(p.name, &corev1.PodLogOptions{Container: shellContainer, TailLines: tail}).Stream(t.Context())
			if err != nil {
				return err
			}
			return checkStream(stream, &buffer, want)
		}
		eventually(t, "pod "+p.name+" has written its log", read)
		return streamOperation{run: func(int64) error { return read() }}
	}
}

// checkStream reads a stream into a reused buffer, closes it, and compares the content.
func checkStream(stream io.ReadCloser, buffer *bytes.Buffer, want []byte) error {
	defer stream.Close()
	buffer.Reset()
	if _, err := buffer.ReadFrom(stream); err != nil {
		return err
	}
	if got := buffer.Bytes(); !bytes.Equal(got, want) {
		return fmt.Errorf("got %d bytes that begin with %.200q, want %d bytes that begin with %.200q", len(got), got, len(want), want)
	}
	return nil
}

// followLog sends a request that the web server logs, and waits for that line.
func followLog(t *testing.T, p streamPod) streamOperation {
	client, base := p.forwardPort(t, false)
	ctx, cancel := context.WithTimeout(t.Context(), waitTimeout)
	t.Cleanup(cancel)
	stream, err := p.client.CoreV1().Pods(p.namespace).GetLogs(p.name, &corev1.PodLogOptions{Container: serverContainer, Follow: true}).Stream(ctx)
	testbed.Must(t, err)
	t.Cleanup(func() { stream.Close() })
	lines := bufio.NewReader(stream)
	expectLine := func(text string) error {
		line, err := lines.ReadString('\n')
		if err != nil {
			return fmt.Errorf("follow the log of pod %s: %w", p.name, err)
		}
		if !strings.Contains(line, text) {
			return fmt.Errorf("log of pod %s: got the line %q, want one with %q", p.name, line, text)
		}
		return nil
	}
	testbed.Must(t, expectLine("listens on"))
	return streamOperation{run: func(int64) error {
		path := "/" + rand.Text()
		response, err := client.Get(base + path)
		if err != nil {
			return err
		}
		defer response.Body.Close()
		if _, err := io.Copy(io.Discard, response.Body); err != nil {
			return err
		}
		return expectLine("GET " + path)
	}}
}

// forwardedRequest is a request to the web server through kubectl port-forward.
type forwardedRequest struct {
	path      string
	want      []byte
	reconnect bool // each request opens a connection
}

func (f forwardedRequest) setUp(t *testing.T, p streamPod) streamOperation {
	client, base := p.forwardPort(t, f.reconnect)
	var buffer bytes.Buffer
	return streamOperation{run: func(int64) error {
		response, err := client.Get(base + f.path)
		if err != nil {
			return err
		}
		return checkStream(response.Body, &buffer, f.want)
	}}
}

var forwardedAddress = regexp.MustCompile(`Forwarding from (\S+) -> `)

// forwardPort runs kubectl port-forward to the web server until the test ends, and returns a client and the server's URL.
func (p streamPod) forwardPort(t *testing.T, reconnect bool) (client *http.Client, url string) {
	log, err := os.Create(filepath.Join(t.TempDir(), "output"))
	testbed.Must(t, err)
	defer log.Close()
	command := p.kubectl(t, "port-forward", "--address", "127.0.0.1", p.name, ":8080")
	command.Stdout, command.Stderr = log, log
	testbed.Must(t, command.Start())
	t.Cleanup(func() {
		_ = command.Wait() // The test's context has killed it.
		if output, err := os.ReadFile(log.Name()); err == nil && t.Failed() {
			t.Logf("the output of kubectl port-forward to pod %s ends with:\n%s", p.name, output[max(0, len(output)-1000):])
		}
	})
	eventually(t, "kubectl forwards a port to pod "+p.name, func() error {
		output, err := os.ReadFile(log.Name())
		if err != nil {
			return err
		}
		match := forwardedAddress.FindSubmatch(output)
		if match == nil {
			return fmt.Errorf("got the output %q", output)
		}
		url = "http://" + string(match[1])
		return nil
	})
	transport := &http.Transport{DialContext: bed.Fleet.Dial, DisableKeepAlives: reconnect}
	t.Cleanup(transport.CloseIdleConnections)
	return &http.Client{Transport: transport, Timeout: waitTimeout}, url
}

// writeRandomFile creates the file that kubectl cp copies.
func (r *benchFixture) writeRandomFile(t *testing.T) (path string, content []byte) {
	path, content = filepath.Join(t.TempDir(), "source"), make([]byte, r.streamMiB<<20)
	rand.Read(content)
	testbed.Must(t, os.WriteFile(path, content, 0o600))
	return path, content
}

func (p streamPod) copyFile(t *testing.T, from, to string) error {
	_, err := p.runKubectl(t, "cp", "-c", shellContainer, from, to)
	return err
}

func (r *benchFixture) copyToPod(t *testing.T, p streamPod) streamOperation {
	source, content := r.writeRandomFile(t)
	checksum := fmt.Sprintf("%x  -\n", sha256.Sum256(content))
	return streamOperation{
		run: func(n int64) error { return p.copyFile(t, source, fmt.Sprintf("%s:/tmp/copy-%d", p.name, n)) },
		verify: func(operations int) {
			testbed.Must(t, p.checkExec(t, strings.Repeat(checksum, operations), "sh", "-ec", `for f in /tmp/copy-*; do sha256sum <"$f"; rm "$f"; done`))
		},
	}
}

func (r *benchFixture) copyFromPod(t *testing.T, p streamPod) streamOperation {
	source, content := r.writeRandomFile(t)
	inPod := p.name + ":/tmp/source"
	testbed.Must(t, p.copyFile(t, source, inPod))
	copyPath := func(n int64) string { return fmt.Sprint(source, "-", n) }
	return streamOperation{
		run: func(n int64) error { return p.copyFile(t, inPod, copyPath(n)) },
		verify: func(operations int) {
			var buffer bytes.Buffer
			for n := range int64(operations) {
				file, err := os.Open(copyPath(n + 1))
				testbed.Must(t, err)
				testbed.Must(t, checkStream(file, &buffer, content))
				testbed.Must(t, os.Remove(file.Name()))
			}
		},
	}
}
