package browser

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"time"

	"github.com/tripod-cluster/tripod/internal/testsupport/poll"
)

// Timeout limits each wait.
const Timeout = 2 * time.Minute

// Eval returns the value of a JavaScript expression, in which $ and $$ select one element and all elements. It waits for
// a promise.
func (b Browser) Eval(expression string) (value any) {
	b.t.Helper()
	const selectors = "const $ = s => document.querySelector(s), $$ = s => [...document.querySelectorAll(s)];"
	b.call("POST", "/execute/sync", Object{"script": selectors + "return " + expression, "args": []any{}}, &value)
	return value
}

// Text returns the text of all elements that match selector, a line for each.
func (b Browser) Text(selector string) string {
	b.t.Helper()
	return fmt.Sprint(b.Eval(fmt.Sprintf(`$$(%q).map(e => e.textContent).join('\n')`, selector)))
}

func (b Browser) compare(expression string, want any) error {
	b.t.Helper()
	if got := b.Eval(expression); fmt.Sprint(got) != fmt.Sprint(want) {
		return fmt.Errorf("%s: got %v, want %v", expression, got, want)
	}
	return nil
}

func (b Browser) findText(selector string, texts []string) error {
	b.t.Helper()
	got := b.Text(selector)
	for _, want := range texts {
		if !strings.Contains(got, want) {
			return fmt.Errorf("%s: got %.1500q, want it to contain %q", selector, got, want)
		}
	}
	return nil
}

// Want checks that an expression prints like want.
func (b Browser) Want(expression string, want any) {
	b.t.Helper()
	if err := b.compare(expression, want); err != nil {
		b.t.Error(err)
	}
}

// WantText checks that the Text of selector contains each of texts.
func (b Browser) WantText(selector string, texts ...string) {
	b.t.Helper()
	if err := b.findText(selector, texts); err != nil {
		b.t.Error(err)
	}
}

// Await waits until Want would pass.
func (b Browser) Await(expression string, want any) {
	b.t.Helper()
	b.await(func() error { return b.compare(expression, want) })
}

// AwaitText waits until WantText would pass.
func (b Browser) AwaitText(selector string, texts ...string) {
	b.t.Helper()
	b.await(func() error { return b.findText(selector, texts) })
}

func (b Browser) await(check func() error) {
	b.t.Helper()
	if err := poll.Wait(Timeout, check, poll.Every(100*time.Millisecond)); err != nil {
		b.Screenshot("failed-" + strings.ReplaceAll(b.t.Name(), "/", "-"))
		b.t.Fatalf("%v\nThe page at %v shows:\n%.3000s\nIts console has: %q", err, b.Eval("location.hash"), b.Eval("document.body.innerText"), b.TakeConsole())
	}
}

// TakeConsole returns the warnings and errors of the browser's console since the last call.
func (b Browser) TakeConsole() (messages []string) {
	b.t.Helper()
	var entries []struct{ Message string }
	b.call("POST", "/se/log", Object{"type": "browser"}, &entries)
	for _, entry := range entries {
		messages = append(messages, entry.Message)
	}
	return messages
}

// Screenshot saves the whole page as NAME.png in Options.Screenshots.
func (b Browser) Screenshot(name string) {
	b.t.Helper()
	if b.screenshots == "" {
		return
	}
	var image struct{ Data []byte }
	b.DevTools("Page.captureScreenshot", Object{"captureBeyondViewport": true}, &image)
	b.check(os.MkdirAll(b.screenshots, 0o755))
	b.check(os.WriteFile(filepath.Join(b.screenshots, name+".png"), image.Data, 0o644))
}
