package apiserver_test

import (
	"bufio"
	"fmt"
	"net/http"
	"testing"

	apierrors "k8s.io/apimachinery/pkg/api/errors"

	"github.com/tripod-cluster/tripod/controlplane/apiserver"
)

// streamingHandler responds immediately and stays open until the client disconnects. The parameter goaway makes
// the server send a GOAWAY frame.
func streamingHandler(w http.ResponseWriter, r *http.Request) {
	if r.URL.Query().Has("goaway") {
		w.Header().Set("Connection", "close")
	}
	_, limited := r.Context().Deadline()
	fmt.Fprintln(w, "limited:", limited)
	if err := http.NewResponseController(w).Flush(); err != nil {
		fmt.Fprintln(w, err)
		return
	}
	<-r.Context().Done()
}

func TestPolicyStream_LongRunningAndNodesOnly(t *testing.T) {
	c, ctx := start(t), testContext(t)
	firstLine := func(user string, groups ...string) (string, error) {
		body, err := client(t, c.as(t, user, groups...)).RESTClient().Get().AbsPath(apiserver.PathPolicies).Stream(ctx)
		if err != nil {
			return "", err
		}
		defer body.Close()
		return bufio.NewReader(body).ReadString('\n')
	}
	if line, err := firstLine("system:node:n1", "system:nodes"); err != nil || line != "limited: false\n" {
		t.Errorf("as a node: got %q, %v; want an immediate response without a deadline", line, err)
	}
	if _, err := firstLine("somebody"); !apierrors.IsForbidden(err) {
		t.Errorf("as another user: got %v, want Forbidden", err)
	}
}
