package server

import (
	"bufio"
	"errors"
	"io"
	"net/http"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	authorizationv1 "k8s.io/api/authorization/v1"
	"k8s.io/apimachinery/pkg/runtime"
	"k8s.io/client-go/kubernetes/fake"
	clienttesting "k8s.io/client-go/testing"
	"k8s.io/client-go/tools/remotecommand"
)

func TestHandler_EndsTheSessionOfACertificateThatLostAccess(t *testing.T) {
	n := newNode(t)
	n.allowed["ann/create/proxy"] = true
	const path = "/exec/default/web/main?command=cat&input=1&output=1"
	executor, err := remotecommand.NewSPDYExecutor(n.as("ann", n.ca), http.MethodPost, n.parse(path))
	if err != nil {
		t.Fatal(err)
	}
	stdin, input := io.Pipe()
	defer input.Close()
	output, stdout := io.Pipe()
	ended := make(chan error, 1)
	go func() {
		ended <- executor.StreamWithContext(t.Context(), remotecommand.StreamOptions{Stdin: stdin, Stdout: stdout})
	}()
	if line, err := bufio.NewReader(output).ReadString('\n'); err != nil {
		t.Fatalf("got %q and %v, want the first line", line, err)
	}

	n.mu.Lock()
	if id := n.reviews[0].Extra[credentialIDKey]; len(id) != 1 || !strings.HasPrefix(id[0], "X509SHA256=") {
		t.Errorf("got the credential ID %q in the review, want that of a certificate", id)
	}
	delete(n.allowed, "ann/create/proxy")
	n.mu.Unlock()
	select {
	case err := <-ended:
		t.Log(err)
	case <-time.After(time.Minute):
		t.Fatal("the session is still open")
	}
	if code, _ := n.do(n.as("ann", n.ca), http.MethodPost, path); code != http.StatusForbidden {
		t.Errorf("got status %d for a new session, want 403", code)
	}
}

func TestAuthorizer_RepeatsReviewsOfCertificatesButOutlastsAnOutage(t *testing.T) {
	if limit := userRecheck + streamCheckInterval; limit >= 2*time.Second {
		t.Errorf("a revoked user's session can last %v, want less than two seconds", limit)
	}
	synctest.Test(t, func(t *testing.T) {
		var state atomic.Value
		client := fake.NewClientset()
		client.PrependReactor("create", "subjectaccessreviews", func(clienttesting.Action) (bool, runtime.Object, error) {
			switch state.Load() {
			case "hangs":
				time.Sleep(reviewLimit)
				fallthrough
			case "fails":
				return true, nil, errors.New("no answer")
			}
			return true, &authorizationv1.SubjectAccessReview{Status: authorizationv1.SubjectAccessReviewStatus{Allowed: state.Load() == "allows"}}, nil
		})
		a := newAuthorizer(client, "n1")
		want := func(name, apiState string, allowed bool) {
			t.Helper()
			state.Store(apiState)
			time.Sleep(userRecheck)
			began := time.Now()
			got, err := a.ask(t.Context(), &user{Name: name, recheck: recheckInterval(name, nil)}, "get", "proxy")
			if took := time.Since(began); got != allowed || err != nil || took > recheckWait {
				t.Errorf("%s, while the API %s: got %t and %v after %v, want %t", name, apiState, got, err, took, allowed)
			}
			time.Sleep(reviewLimit)
		}
		want("ann", "allows", true)
		want("ann", "fails", true)
		want("ann", "hangs", true)
		want("ann", "denies", false)
		want("ann", "fails", false)
		want(apiServerUser, "allows", true)
		want(apiServerUser, "denies", true)
	})
}
