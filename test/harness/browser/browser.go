// Package browser drives headless Chromium through WebDriver. The browser resolves no names, and reaches only files and
// the loopback address. Its local time zone is Asia/Tokyo.
//
//	b := browser.Start(t, browser.Options{})
//	b.Open(address)
//	b.AwaitText("h1", "No problems found")
package browser

import (
	"bufio"
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"io"
	"net"
	"net/http"
	"os"
	"os/exec"
	"runtime"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/tripod-cluster/tripod/internal/testsupport/prerequisite"
)

// Options are all optional.
type Options struct {
	// Command prepares a program, and Dial connects to it. Together they place the browser in another network namespace.
	Command func(args ...string) *exec.Cmd
	Dial    func(ctx context.Context, network, address string) (net.Conn, error)
	// Screenshots is the directory for Browser.Screenshot, which does nothing without it.
	Screenshots string
}

// Browser is a WebDriver session. Its methods fail the test on an error.
type Browser struct {
	t           testing.TB
	client      *http.Client
	url         string
	screenshots string
}

// Object is a JSON object of WebDriver or of the DevTools protocol.
type Object = map[string]any

// Start starts a browser that is 1360 pixels wide, and ends it with the test.
func Start(t testing.TB, options Options) Browser {
	t.Helper()
	prerequisite.Programs(t, "chromedriver", "chromium")
	b := Browser{t: t, screenshots: options.Screenshots, client: &http.Client{Timeout: 2 * time.Minute, Transport: &http.Transport{DialContext: options.Dial}}}
	b.url = fmt.Sprintf("http://127.0.0.1:%d/session", b.startDriver(options))
	args := strings.Fields("--headless --disable-gpu --disable-quic --no-first-run --disable-background-networking --disable-component-update --disable-sync --disable-dev-shm-usage --hide-scrollbars --remote-debugging-pipe --no-proxy-server")
	args = append(args, "--host-resolver-rules=MAP * ~NOTFOUND, EXCLUDE 127.0.0.1")
	if os.Geteuid() == 0 {
		args = append(args, "--no-sandbox")
	}
	var session struct{ SessionID string }
	b.call("POST", "", Object{"capabilities": Object{"alwaysMatch": Object{"goog:chromeOptions": Object{"args": args}}}}, &session)
	b.url += "/" + session.SessionID
	t.Cleanup(func() { b.call("DELETE", "", Object{}, nil) })
	b.SetWidth(1360)
	return b
}

func (b Browser) startDriver(options Options) (port int) {
	b.t.Helper()
	args := []string{"env", "HOME=" + b.t.TempDir(), "TZ=Asia/Tokyo", "chromedriver", "--port=0"}
	driver := exec.Command(args[0], args[1:]...)
	if options.Command != nil {
		driver = options.Command(args...)
	}
	// The kernel sends Pdeathsig when the parent thread ends, and a Dial into another namespace ends a thread that is not locked.
	runtime.LockOSThread()
	b.t.Cleanup(runtime.UnlockOSThread)
	driver.SysProcAttr = &syscall.SysProcAttr{Setpgid: true, Pdeathsig: syscall.SIGKILL}
	output, err := driver.StdoutPipe()
	b.check(err)
	b.check(driver.Start())
	b.t.Cleanup(func() {
		b.check(syscall.Kill(-driver.Process.Pid, syscall.SIGKILL))
		_ = driver.Wait() // It reports the signal.
	})
	for lines := bufio.NewScanner(output); port == 0 && lines.Scan(); {
		_, _ = fmt.Sscanf(lines.Text(), "ChromeDriver was started successfully on port %d", &port) // Other lines do not match.
	}
	if port == 0 {
		b.t.Fatal("chromedriver ended without naming its port")
	}
	return port
}

// In returns the same session for use in a subtest.
func (b Browser) In(t testing.TB) Browser {
	b.t = t
	return b
}

func (b Browser) check(err error) {
	b.t.Helper()
	if err != nil {
		b.t.Fatal(err)
	}
}

func (b Browser) call(method, path string, in Object, out any) {
	b.t.Helper()
	body, err := json.Marshal(in)
	b.check(err)
	request, err := http.NewRequest(method, b.url+path, bytes.NewReader(body))
	b.check(err)
	response, err := b.client.Do(request)
	b.check(err)
	defer response.Body.Close()
	content, err := io.ReadAll(response.Body)
	b.check(err)
	var answer struct{ Value json.RawMessage }
	b.check(json.Unmarshal(content, &answer))
	if response.StatusCode != http.StatusOK {
		b.t.Fatalf("WebDriver %s %.200s: %.400s", path, body, answer.Value)
	}
	if out != nil {
		b.check(json.Unmarshal(answer.Value, out))
	}
}

// DevTools runs a command of the DevTools protocol, and decodes its result into out unless that is nil.
func (b Browser) DevTools(command string, params Object, out any) {
	b.t.Helper()
	b.call("POST", "/goog/cdp/execute", Object{"cmd": command, "params": params}, out)
}
