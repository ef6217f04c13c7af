package peer

import (
	"io"
	"net/http"
	"strings"
	"testing"
)

func TestDecodeAnswer_SizeLimit(t *testing.T) {
	decode := func(size int) (text string, err error) {
		body := `"` + strings.Repeat("x", size-2) + `"`
		err = DecodeAnswer(&http.Response{StatusCode: http.StatusOK, Body: io.NopCloser(strings.NewReader(body))}, &text)
		return text, err
	}
	if text, err := decode(8 << 20); err != nil || len(text) != 8<<20-2 {
		t.Errorf("at the limit: got %d bytes, %v, want the whole response", len(text), err)
	}
	if _, err := decode(8<<20 + 1); err == nil || !strings.Contains(err.Error(), "longer than the 8 MiB") {
		t.Errorf("above the limit: got %v, want a size error", err)
	}
}
