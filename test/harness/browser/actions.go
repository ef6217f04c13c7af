package browser

// WebDriver's codes for special keys.
const (
	KeyTab    = "\ue004"
	KeyEnter  = "\ue007"
	KeyEscape = "\ue00c"
	KeyHome   = "\ue011"
)

// Open loads an address. On a busy machine, it can return before the page's scripts have run.
func (b Browser) Open(address string) {
	b.t.Helper()
	b.call("POST", "/url", Object{"url": address}, nil)
}

// Back presses the browser's Back button.
func (b Browser) Back() {
	b.t.Helper()
	b.call("POST", "/back", Object{}, nil)
}

// Reload loads the page again.
func (b Browser) Reload() {
	b.t.Helper()
	b.call("POST", "/refresh", Object{}, nil)
}

// SetWidth sets the width of the viewport.
func (b Browser) SetWidth(pixels int) {
	b.t.Helper()
	b.DevTools("Emulation.setDeviceMetricsOverride", Object{"width": pixels, "height": 900, "deviceScaleFactor": 1, "mobile": false}, nil)
}

// Press sends real key events to the focused element.
func (b Browser) Press(keys string) {
	b.t.Helper()
	var actions []Object
	for _, key := range keys {
		actions = append(actions, Object{"type": "keyDown", "value": string(key)}, Object{"type": "keyUp", "value": string(key)})
	}
	b.call("POST", "/actions", Object{"actions": []Object{{"type": "key", "id": "keyboard", "actions": actions}}}, nil)
}
