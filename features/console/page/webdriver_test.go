package page

import (
	"bufio"
	"bytes"
	"encoding/json"
	"fmt"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/tripod-cluster/tripod/internal/testsupport/poll"
	"github.com/tripod-cluster/tripod/internal/testsupport/prerequisite"
)

// WebDriver's codes for special keys.
const keyTab, keyEnter, keyEscape, keyHome = "\ue004", "\ue007", "\ue00c", "\ue011"

// browser is a WebDriver session with headless Chromium.
type browser struct {
	t   *testing.T
	url string
}

type object = map[string]any

func check(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func startBrowser(t *testing.T) browser {
	prerequisite.Programs(t, "chromedriver", "chromium")
	home := t.TempDir()
	driver := exec.Command("chromedriver", "--port=0")
	driver.Env = append(os.Environ(), "HOME="+home, "TZ=Asia/Tokyo")
	driver.SysProcAttr = &syscall.SysProcAttr{Setpgid: true, Pdeathsig: syscall.SIGKILL}
	output, err := driver.StdoutPipe()
	check(t, err)
	check(t, driver.Start())
	t.Cleanup(func() {
		check(t, syscall.Kill(-driver.Process.Pid, syscall.SIGKILL))
		_ = driver.Wait() // It reports the signal.
	})
	var port int
	for lines := bufio.NewScanner(output); port == 0 && lines.Scan(); {
		_, _ = fmt.Sscanf(lines.Text(), "ChromeDriver was started successfully on port %d", &port) // Other lines do not match.
	}
	args := strings.Fields("--headless --disable-gpu --disable-quic --no-first-run --disable-background-networking --disable-component-update --disable-sync --disable-dev-shm-usage --hide-scrollbars --remote-debugging-pipe --no-proxy-server")
	args = append(args, "--host-resolver-rules=MAP * ~NOTFOUND")
	if os.Geteuid() == 0 {
		args = append(args, "--no-sandbox")
	}
	b := browser{t, fmt.Sprintf("http://127.0.0.1:%d/session", port)}
	var session struct{ SessionID string }
	b.call("POST", "", object{"capabilities": object{"alwaysMatch": object{"goog:chromeOptions": object{"args": args}}}}, &session)
	b.url += "/" + session.SessionID
	t.Cleanup(func() { b.call("DELETE", "", object{}, nil) })
	return b
}

func (b browser) call(method, path string, in object, out any) {
	b.t.Helper()
	body, err := json.Marshal(in)
	check(b.t, err)
	request, err := http.NewRequest(method, b.url+path, bytes.NewReader(body))
	check(b.t, err)
	response, err := (&http.Client{Timeout: 2 * time.Minute}).Do(request)
	check(b.t, err)
	defer response.Body.Close()
	var answer struct{ Value json.RawMessage }
	check(b.t, json.NewDecoder(response.Body).Decode(&answer))
	if response.StatusCode != http.StatusOK {
		b.t.Fatalf("WebDriver %s: %.400s", path, answer.Value)
	}
	if out != nil {
		check(b.t, json.Unmarshal(answer.Value, out))
	}
}

// open loads a report from a file, and returns the browser for use in t. Any console message fails t.
func (b browser) open(t *testing.T, in Input) browser {
	b.t = t
	path := filepath.Join(t.TempDir(), "report.html")
	check(t, os.WriteFile(path, render(t, in, strings.Clone), 0o600))
	b.setWidth(1360)
	b.call("POST", "/url", object{"url": "file://" + path}, nil)
	t.Cleanup(func() {
		if messages := b.takeConsole(); len(messages) > 0 {
			t.Errorf("got console messages %q, want none", messages)
		}
	})
	// On a busy machine, the navigation can return before the page's script has run.
	poll.Until(t, time.Minute, "the page's script has run", func() bool { return b.eval("document.onkeydown !== null") == true })
	return b
}

func (b browser) takeConsole() (messages []struct{ Message string }) {
	b.call("POST", "/se/log", object{"type": "browser"}, &messages)
	return messages
}

func (b browser) devtools(command string, params object, out any) {
	b.call("POST", "/goog/cdp/execute", object{"cmd": command, "params": params}, out)
}

func (b browser) setWidth(pixels int) {
	b.devtools("Emulation.setDeviceMetricsOverride", object{"width": pixels, "height": 900, "deviceScaleFactor": 1, "mobile": false}, nil)
}

// eval returns the value of an expression, in which $ and $$ select one element and all elements.
func (b browser) eval(expression string) (value any) {
	b.t.Helper()
	const selectors = "const $ = s => document.querySelector(s), $$ = s => [...document.querySelectorAll(s)];"
	b.call("POST", "/execute/sync", object{"script": selectors + "return " + expression, "args": []any{}}, &value)
	return value
}

func (b browser) want(expression string, want any) {
	b.t.Helper()
	if got := b.eval(expression); fmt.Sprint(got) != fmt.Sprint(want) {
		b.t.Errorf("%s: got %v, want %v", expression, got, want)
	}
}

// wantText checks that the first element that matches selector contains the text.
func (b browser) wantText(selector, want string) {
	b.t.Helper()
	if got := fmt.Sprint(b.eval(fmt.Sprintf("$(%q)?.textContent", selector))); !strings.Contains(got, want) {
		b.t.Errorf("%s: got %.300q, want it to contain %q", selector, got, want)
	}
}

// press sends real key events to the focused element.
func (b browser) press(keys string) {
	var actions []object
	for _, key := range keys {
		actions = append(actions, object{"type": "keyDown", "value": string(key)}, object{"type": "keyUp", "value": string(key)})
	}
	b.call("POST", "/actions", object{"actions": []object{{"type": "key", "id": "keyboard", "actions": actions}}}, nil)
}

// screenshot saves the whole page if REPORT_SCREENSHOTS names a directory.
func (b browser) screenshot(name string) {
	if dir := os.Getenv("REPORT_SCREENSHOTS"); dir != "" {
		var image struct{ Data []byte }
		b.devtools("Page.captureScreenshot", object{"captureBeyondViewport": true}, &image)
		check(b.t, os.WriteFile(filepath.Join(dir, name+".png"), image.Data, 0o644))
	}
}
