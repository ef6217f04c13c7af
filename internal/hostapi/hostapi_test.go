package hostapi

import (
	"context"
	"errors"
	"io"
	"net/http"
	"net/http/httptest"
	"net/url"
	"os"
	"reflect"
	"strings"
	"testing"
	"time"
)

type parameters struct {
	Action string        `path:"action"`
	Name   string        `query:"name"`
	Force  bool          `query:"force"`
	Limit  int           `query:"limit"`
	Since  time.Duration `query:"since"`
	Skip   []string      `query:"skip"`
}

var (
	queryRoute = Define[parameters, parameters](Spec{Method: "GET", Path: "/query/{action}", Listener: NodeSocket})
	textRoute  = Define[string, string](Spec{Method: "POST", Path: "/text", Listener: NodeSocket, MaxRequestBytes: 32, MaxResponseBytes: 16})

	errStopped = errors.New("the daemon is stopped")
)

func echo[T any](_ context.Context, request T) (T, error) { return request, nil }

func startSocket(t *testing.T, handlers ...Handler) Socket {
	t.Chdir(t.TempDir()) // A socket's path must be short.
	socket := Socket{Path: "run/test.sock", Daemon: "test", NotRunning: errStopped}
	listener, err := ListenSocket(socket.Path, 0o755)
	if err != nil {
		t.Fatal(err)
	}
	done := make(chan error)
	go func() { done <- Serve(t.Context(), listener, NewMux(NodeSocket, handlers)) }()
	t.Cleanup(func() {
		if err := <-done; err != nil {
			t.Error(err)
		}
	})
	return socket
}

func TestCall_ParametersTravelInTheURL(t *testing.T) {
	socket := startSocket(t, Handle(queryRoute, echo))
	for wantURL, want := range map[string]parameters{
		"/query/a": {Action: "a"},
		"/query/a%2Fb?force=true&limit=3&name=x%26y&since=1m0s&skip=c&skip=d": {"a/b", "x&y", true, 3, time.Minute, []string{"c", "d"}},
	} {
		if r, err := queryRoute.encode(t.Context(), want); err != nil || r.URL.String() != wantURL {
			t.Errorf("got %v, %v, want a request for %s", r, err, wantURL)
		}
		if got, err := Call(t.Context(), socket, queryRoute, want); err != nil || !reflect.DeepEqual(got, want) {
			t.Errorf("got %+v, %v, want %+v", got, err, want)
		}
	}
}

func TestHandle_RejectsMalformedRequests(t *testing.T) {
	mux := NewMux(NodeSocket, []Handler{Handle(queryRoute, echo), Handle(textRoute, echo)})
	for name, r := range map[string]*http.Request{
		"number":     httptest.NewRequest("GET", "/query/a?limit=many", nil),
		"duration":   httptest.NewRequest("GET", "/query/a?since=noon", nil),
		"no body":    httptest.NewRequest("POST", "/text", nil),
		"large body": httptest.NewRequest("POST", "/text", strings.NewReader(`"`+strings.Repeat("x", 32)+`"`)),
	} {
		w := httptest.NewRecorder()
		if mux.ServeHTTP(w, r); w.Code != 400 || !strings.HasPrefix(w.Body.String(), `{"error":"read request: `) {
			t.Errorf("%s: got %d %s, want 400 with the reason", name, w.Code, w.Body)
		}
	}
}

func TestCall_LimitsTheResponse(t *testing.T) {
	_, err := Call(t.Context(), startSocket(t, Handle(textRoute, echo)), textRoute, strings.Repeat("x", 16))
	if err == nil || !strings.Contains(err.Error(), "limit") {
		t.Errorf("got %v, want an error about the limit", err)
	}
}

func TestCall_ReturnsTheHandlersError(t *testing.T) {
	refused := errors.New("refused")
	forwarded := Spec{Errors: TextConflict}.readError(&http.Response{StatusCode: 403, Body: io.NopCloser(strings.NewReader("refused"))})
	for name, c := range map[string]struct {
		format ErrorFormat
		err    error
		want   int
	}{
		"default":           {ErrorFormat{}, refused, 503},
		"chosen status":     {ErrorFormat{}, WithStatus(400, refused), 400},
		"from another host": {ErrorFormat{}, forwarded, 503},
		"plain text":        {TextConflict, refused, 409},
		"missing object":    {ErrorFormat{PlainText: true, UsesNotFound: true}, WithStatus(404, refused), 404},
	} {
		t.Run(name, func(t *testing.T) {
			route := textRoute
			route.Errors = c.format
			socket := startSocket(t, Handle(route, func(context.Context, string) (string, error) { return "", c.err }))
			_, err := Call(t.Context(), socket, route, "")
			if status, ok := errors.AsType[*StatusError](err); !ok || *status != (StatusError{c.want, "refused"}) {
				t.Errorf("got %#v (%v), want status %d with the handler's text", status, err, c.want)
			}
		})
	}
}

func TestReadError_TruncatesOnlyTheErrorsOfNodes(t *testing.T) {
	message := strings.Repeat("worker-0000.rack-00.example.com,", 5000)
	for _, c := range []struct {
		spec Spec
		want string
	}{
		{Spec{Listener: AdminSocket}, message},
		{Spec{Listener: PeerAPI}, message},
		{Spec{Listener: KubeletAPI, Errors: TextConflict}, message[:4<<10]},
	} {
		w := httptest.NewRecorder()
		c.spec.Errors.Write(w, errors.New(message))
		got := c.spec.readError(&http.Response{StatusCode: w.Code, Body: io.NopCloser(w.Body)}).Error()
		if got != c.want {
			t.Errorf("listener %d: got %d bytes that begin with %.40q, want %d bytes of the message", c.spec.Listener, len(got), got, len(c.want))
		}
	}
}

func TestCall_MissingRouteIsUnsupported(t *testing.T) {
	otherMethod, otherListener := textRoute, textRoute
	otherMethod.Method = "PUT"
	otherListener.Path, otherListener.Listener, otherListener.Errors.UsesNotFound = "/admin", AdminSocket, true
	socket := startSocket(t, Handle(textRoute, echo), Handle(otherListener, echo))
	for _, route := range []Route[string, string]{otherMethod, otherListener} {
		if _, err := Call(t.Context(), socket, route, ""); !errors.Is(err, ErrUnsupported) {
			t.Errorf("%s: got %v, want ErrUnsupported", route.Pattern(), err)
		}
	}
}

// Commands that restart the daemon need to tell these two cases from a refusal.
func TestSocket_ReportsStoppedDaemonAndLostConnection(t *testing.T) {
	socket := startSocket(t, HandleRaw(queryRoute, func(http.ResponseWriter, *http.Request) { panic(http.ErrAbortHandler) }))
	_, err := Call(t.Context(), socket, queryRoute, parameters{Action: "a"})
	if _, ok := errors.AsType[*url.Error](err); !ok || !errors.Is(err, io.EOF) {
		t.Errorf("got %v, want a *url.Error with io.EOF", err)
	}
	socket.Path = "missing.sock"
	if _, err := Call(t.Context(), socket, textRoute, ""); !errors.Is(err, errStopped) {
		t.Errorf("got %v, want %v", err, errStopped)
	}
}

func TestListenSocket_OnlyTheOwnerHasAccess(t *testing.T) {
	if info, err := os.Stat(startSocket(t).Path); err != nil || info.Mode().Perm() != 0o600 {
		t.Errorf("got %v, %v, want mode 0600", info, err)
	}
}

func TestDefine_RequiresTheListenersFields(t *testing.T) {
	for field, spec := range map[string]Spec{
		"Listener": {},
		"Caller":   {Listener: PeerAPI},
		"Store":    {Method: "GET", Listener: AdminSocket},
		"Timeline": {Method: "POST", Listener: AdminSocket, Store: NeedsQuorum},
	} {
		t.Run(field, func(t *testing.T) {
			defer func() {
				if message, _ := recover().(string); !strings.HasSuffix(message, field) {
					t.Errorf("got the panic %q, want one that names %s", message, field)
				}
			}()
			Define[None, None](spec)
		})
	}
}
