package supply

import (
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
)

func TestHandler_EmptyBodyIsTheZeroRequest(t *testing.T) {
	handler := newReplicator(t, image(app+":1")).Handler()
	for _, name := range []string{"add", "add-to-suites", "remove", "keep", "offer"} {
		post := func(body string) int {
			w := httptest.NewRecorder()
			handler.ServeHTTP(w, httptest.NewRequest(http.MethodPost, Path+name, strings.NewReader(body)))
			return w.Code
		}
		if got, want := post(""), post("null"); got != want {
			t.Errorf("%s without a body: got status %d, want %d", name, got, want)
		}
		if got := post("["); got != http.StatusBadRequest {
			t.Errorf("%s with a truncated body: got status %d, want 400", name, got)
		}
	}
}
