package podfence

import (
	"fmt"
	"net"
	"net/http"
	"testing"
)

func TestCheckQuorum_ByStateOfThePeers(t *testing.T) {
	t.Chdir(t.TempDir()) // A socket's path must be short.
	const socket LocalPeer = "admin.sock"
	if err := socket.CheckQuorum(t.Context()); err != nil {
		t.Errorf("without controld: %v", err)
	}
	listener, err := net.Listen("unix", string(socket))
	if err != nil {
		t.Fatal(err)
	}
	answers := make(chan string, 1)
	server := &http.Server{Handler: http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		fmt.Fprintf(w, `{"id":"self","peers":[%s]}`, <-answers)
	})}
	go server.Serve(listener)
	defer server.Close()
	const self, up, down = `{"id":"self","voter":true,"reachable":true}`, `,{"voter":true,"reachable":true}`, `,{"voter":true}`
	for peers, mayReset := range map[string]bool{
		self:                                     true,
		self + up + up:                           true,
		self + up + down:                         false,
		self + up + up + up + down:               true,
		`{"id":"self"}` + up + up + down:         true,
		self + up + down + `,{"reachable":true}`: false,
		self + up + `,{"voter":true,"reachable":true,"behind":"lost its log"}`: false,
		"not JSON": false,
	} {
		answers <- peers
		if err := socket.CheckQuorum(t.Context()); (err == nil) != mayReset {
			t.Errorf("%s: got %v, want a reset allowed: %v", peers, err, mayReset)
		}
	}
}
