package peer

import (
	"context"
	"errors"
	"io"
	"net"
	"net/http"
	"path/filepath"
	"strings"
	"testing"
)

// A peer that switches clusters may exit before it responds. That is not an error, but a rejection is.
func TestFollow_SucceedsIfPeerExitsEarly(t *testing.T) {
	socket := filepath.Join(t.TempDir(), "admin.sock")
	l, err := net.Listen("unix", socket)
	if err != nil {
		t.Fatal(err)
	}
	srv := &http.Server{Handler: http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		b, err := io.ReadAll(r.Body)
		if err != nil {
			t.Error(err)
		}
		if strings.Contains(string(b), "dead") {
			panic(http.ErrAbortHandler) // close the connection, as an exiting process would
		}
		WriteRefusal(w, http.StatusServiceUnavailable, errors.New("no such cluster"))
	})}
	go srv.Serve(l)
	defer srv.Close()
	if err := NewAdmin(socket).Follow(context.Background(), "dead"); err != nil {
		t.Errorf("the peer exited: got %v, want nil", err)
	}
	if err := NewAdmin(socket).Follow(context.Background(), "1"); err == nil || !strings.Contains(err.Error(), "no such cluster") {
		t.Errorf("got %v, want the peer's rejection", err)
	}
}
