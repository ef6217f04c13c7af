package main

import (
	"errors"
	"net/http"
	"net/http/httptest"
	"os"
	"strings"
	"testing"
)

const remoteClient = "192.0.2.1:40000"

// serve passes a GET request with the given client address to a handler.
func serve(h http.Handler, client, target string) (status int, body string) {
	request, response := httptest.NewRequest(http.MethodGet, target, nil), httptest.NewRecorder()
	request.RemoteAddr = client
	h.ServeHTTP(response, request)
	return response.Code, response.Body.String()
}

func TestHandler_ServesSecretsOnlyOnLoopback(t *testing.T) {
	const secret = "made-up-secret"
	token := t.TempDir() + "/token"
	if err := os.WriteFile(token, []byte(secret), 0o600); err != nil {
		t.Fatal(err)
	}
	t.Setenv("PASSWORD", secret)
	for _, target := range []string{"/env", "/files?path=" + token} {
		for client, want := range map[string]bool{"127.0.0.1:40000": true, "[::1]:40000": true, remoteClient: false} {
			_, body := serve(handler("pod", "", nil), client, target)
			if got := strings.Contains(body, secret); got != want {
				t.Errorf("%s from %s: got the secret: %t, want %t", target, client, got, want)
			}
		}
	}
}

func TestFilesHandler_ConfinesRemoteClients(t *testing.T) {
	// The directory has the layout of a ConfigMap volume.
	public := t.TempDir() + "/config"
	if err := errors.Join(os.MkdirAll(public+"/..data", 0o755), os.WriteFile(public+"/..data/key", []byte("value"), 0o600),
		os.Symlink("..data/key", public+"/key"), os.WriteFile(public+"-token", nil, 0o600), os.Symlink("../config-token", public+"/link")); err != nil {
		t.Fatal(err)
	}
	for suffix, want := range map[string]string{"": "..data\nkey\nlink\n", "/key": "value"} {
		if _, got := serve(filesHandler(public), remoteClient, "/files?path="+public+suffix); got != want {
			t.Errorf("config%s: got %q, want %q", suffix, got, want)
		}
	}
	for suffix, want := range map[string]int{"-token": 403, "/../config-token": 403, "/..": 403, "/link": 404, "/missing": 404} {
		if got, _ := serve(filesHandler(public), remoteClient, "/files?path="+public+suffix); got != want {
			t.Errorf("config%s: got status %d, want %d", suffix, got, want)
		}
	}
}
