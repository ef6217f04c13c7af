package apiserver_test

import (
	"bufio"
	"bytes"
	"encoding/binary"
	"fmt"
	"io"
	"math/rand/v2"
	"net/http"
	"runtime/pprof"
	"strings"
	"testing"

	apiextensionsv1 "k8s.io/apiextensions-apiserver/pkg/apis/apiextensions/v1"
	apiextensions "k8s.io/apiextensions-apiserver/pkg/client/clientset/clientset"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/runtime"
	"k8s.io/apimachinery/pkg/types"
	"k8s.io/client-go/rest"

	"github.com/tripod-cluster/tripod/controlplane/apiserver"
	"github.com/tripod-cluster/tripod/internal/testsupport/poll"
)

const (
	acceptProtobuf = runtime.ContentTypeProtobuf + "," + runtime.ContentTypeJSON
	watchListQuery = "&sendInitialEvents=true&resourceVersionMatch=NotOlderThan&allowWatchBookmarks=true"
)

// stacksWith returns the stacks of the goroutines that are in a function.
func stacksWith(function string) (stacks []string) {
	var all strings.Builder
	_ = pprof.Lookup("goroutine").WriteTo(&all, 2) // A Builder does not fail.
	for stack := range strings.SplitSeq(all.String(), "\n\n") {
		if strings.Contains(stack, function) {
			stacks = append(stacks, stack)
		}
	}
	return stacks
}

func awaitDetachedWatches(t *testing.T, want int) {
	t.Helper()
	poll.UntilNoError(t, within, "the number of detached watches is reached", func() error {
		if got := len(stacksWith("(*detachedWatch).wait(")); got != want {
			return fmt.Errorf("got %d, want %d", got, want)
		}
		return nil
	})
}

// rawStream is a response that is read without decoding.
type rawStream struct {
	*bufio.Reader
	status      int
	contentType string
}

func openRawStream(t *testing.T, cfg *rest.Config, path, accept string) rawStream {
	t.Helper()
	client, err := rest.HTTPClientFor(cfg)
	if err != nil {
		t.Fatal(err)
	}
	req, err := http.NewRequestWithContext(testContext(t), http.MethodGet, cfg.Host+path, nil)
	if err != nil {
		t.Fatal(err)
	}
	req.Header.Set("Accept", accept)
	resp, err := client.Do(req)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { resp.Body.Close() })
	return rawStream{bufio.NewReader(resp.Body), resp.StatusCode, resp.Header.Get("Content-Type")}
}

func (s rawStream) nextEvent() ([]byte, error) {
	if s.contentType == runtime.ContentTypeJSON {
		return s.ReadBytes('\n')
	}
	var size uint32
	if err := binary.Read(s, binary.BigEndian, &size); err != nil {
		return nil, err
	}
	return io.ReadAll(io.LimitReader(s, int64(size)))
}

// eventsUntil returns the events, except bookmarks, up to the first one that contains last.
func (s rawStream) eventsUntil(t *testing.T, last string) (all []byte) {
	t.Helper()
	for {
		event, err := s.nextEvent()
		if err != nil {
			t.Fatalf("got %v after %q, want an event with %s", err, all, last)
		}
		if !bytes.Contains(event, []byte("BOOKMARK")) {
			all = append(all, event...)
		}
		if bytes.Contains(event, []byte(last)) {
			return all
		}
	}
}

// Watches are opened between random writes, so that handoffs and events overlap.
func TestDetachedWatch_MatchesUpstreamHandler(t *testing.T) {
	c, ctx := start(t), testContext(t)
	admin, node := c.as(t, "admin", "system:masters"), c.as(t, "system:node:detached", "system:nodes", "system:masters")
	api := client(t, admin).RESTClient()
	schema := &apiextensionsv1.CustomResourceValidation{OpenAPIV3Schema: &apiextensionsv1.JSONSchemaProps{Type: "object", XPreserveUnknownFields: new(true)}}
	if _, err := apiextensions.NewForConfigOrDie(admin).ApiextensionsV1().CustomResourceDefinitions().Create(ctx, &apiextensionsv1.CustomResourceDefinition{
		ObjectMeta: metav1.ObjectMeta{Name: "samples.detach.example.com"},
		Spec: apiextensionsv1.CustomResourceDefinitionSpec{
			Group: "detach.example.com", Scope: apiextensionsv1.ClusterScoped, Names: apiextensionsv1.CustomResourceDefinitionNames{Plural: "samples", Kind: "Sample"},
			Versions: []apiextensionsv1.CustomResourceDefinitionVersion{{Name: "v1", Served: true, Storage: true, Schema: schema}, {Name: "v2", Served: true, Schema: schema}},
		},
	}, metav1.CreateOptions{}); err != nil {
		t.Fatal(err)
	}
	defer c.storeRaw(t, "serviceaccounts/default/detached", `{"apiVersion":"v1","kind":"ServiceAccount","metadata":{"namespace":"default","name":"detached"}}`)()
	for _, r := range []struct{ kind, apiVersion, path, fieldSelector, content string }{
		{"Pod", "v1", "/api/v1/namespaces/default/pods", "spec.nodeName=detached", `"spec":{"nodeName":"detached","serviceAccountName":"detached","containers":[{"name":"a","image":"a"}]}`},
		{"Service", "v1", "/api/v1/namespaces/default/services", "", `"spec":{"ports":[{"port":80}]}`},
		{"Node", "v1", "/api/v1/nodes", "metadata.name=detached-0", `"spec":{}`},
		{"EndpointSlice", "discovery.k8s.io/v1", "/apis/discovery.k8s.io/v1/namespaces/default/endpointslices", "", `"addressType":"IPv4"`},
		{"Sample", "detach.example.com/v2", "/apis/detach.example.com/v2/samples", "", `"spec":{"ratio":1.5}`},
	} {
		t.Run(r.kind, func(t *testing.T) {
			apply := func(i int, selected bool, note string) error {
				return api.Patch(types.ApplyPatchType).AbsPath(r.path, fmt.Sprint("detached-", i)).Param("fieldManager", "test").Body(fmt.Appendf(nil,
					`{"apiVersion":%q,"kind":%q,"metadata":{"name":"detached-%d","labels":{"detached":"%t"},"annotations":{"note":%q}},%s}`,
					r.apiVersion, r.kind, i, selected, note, r.content)).Do(ctx).Error()
			}
			removeAll := func() error {
				return api.Delete().AbsPath(r.path).Param("labelSelector", "detached").Param("gracePeriodSeconds", "0").Do(ctx).Error()
			}
			poll.UntilNoError(t, within, "the first object is created", func() error { return apply(0, true, "first") })
			path := r.path + "?watch=true&labelSelector=detached=true&fieldSelector=" + r.fieldSelector
			var pairs [][2]rawStream
			openPairs := func(query string) {
				for _, accept := range []string{runtime.ContentTypeJSON, acceptProtobuf} {
					pairs = append(pairs, [2]rawStream{openRawStream(t, admin, path+query, accept), openRawStream(t, node, path+query, accept)})
				}
			}
			openPairs(watchListQuery)
			awaitDetachedWatches(t, len(pairs))
			random, from := rand.New(rand.NewPCG(1, 2)), fmt.Sprint("&resourceVersion=", c.store.Revision())
			for step := range 24 {
				written := make(chan error, 1)
				go func() {
					if step%10 == 9 {
						written <- removeAll()
					} else {
						written <- apply(random.IntN(2), random.IntN(4) > 0, strings.Repeat("<é&", 1<<random.IntN(15)))
					}
				}()
				if step%6 == 0 {
					openPairs(from)
				}
				if err := <-written; err != nil {
					t.Fatal(err)
				}
			}
			awaitDetachedWatches(t, len(pairs))
			if err := apply(0, true, "final-write"); err != nil {
				t.Fatal(err)
			}
			for i, pair := range pairs {
				if want, got := pair[0].eventsUntil(t, "final-write"), pair[1].eventsUntil(t, "final-write"); !bytes.Equal(got, want) {
					t.Errorf("watch %d:\n got %.2000q\nwant %.2000q", i, got, want)
				}
			}
			if err := removeAll(); err != nil {
				t.Fatal(err)
			}
		})
	}
	awaitDetachedWatches(t, 0)
}

func TestDetachedWatch_EndsLikeOtherWatches(t *testing.T) {
	node := start(t).as(t, "system:node:detached", "system:nodes")
	for path, want := range map[string]struct {
		status int
		text   string
	}{
		"/api/v1/services?watch=true&timeoutSeconds=1&resourceVersion=0": {http.StatusOK, ""},
		"/api/v1/services?watch=true&resourceVersion=99999999":           {http.StatusOK, `"code":410`},
		"/api/v1/services?watch=true&fieldSelector=unknown=1":            {http.StatusBadRequest, "unknown"},
		"/api/v1/pods?watch=true":                                        {http.StatusForbidden, "forbidden"},
	} {
		s := openRawStream(t, node, path, runtime.ContentTypeJSON)
		if body, err := io.ReadAll(s); err != nil || s.status != want.status || !strings.Contains(string(body), want.text) {
			t.Errorf("%s: got %d, %q and %v, want %v", path, s.status, body, err, want)
		}
	}
}

func TestDetachedWatch_NotIfAuditedOrConverted(t *testing.T) {
	c := start(t)
	node := c.as(t, "system:node:detached", "system:nodes", "system:masters")
	for kind, accept := range map[string]string{"Secret": runtime.ContentTypeJSON, "ConfigMap": "application/json;as=PartialObjectMetadata;v=v1;g=meta.k8s.io"} {
		resource := strings.ToLower(kind) + "s"
		s := openRawStream(t, node, "/api/v1/namespaces/attached/"+resource+"?watch=true", accept)
		c.storeRaw(t, resource+"/attached/a", fmt.Sprintf(`{"apiVersion":"v1","kind":%q,"metadata":{"namespace":"attached","name":"a"}}`, kind))()
		s.eventsUntil(t, "DELETED")
	}
	awaitDetachedWatches(t, 0)
}

func TestNodeStream_LeavesHandlerChain(t *testing.T) {
	openRawStream(t, start(t).as(t, "system:node:detached", "system:nodes"), apiserver.PathPolicies, "")
	if got := strings.Join(stacksWith(".streamingHandler("), "\n"); got == "" || strings.Contains(got, "withAuthentication") {
		t.Errorf("got the stack %q, want the handler without the filters", got)
	}
}
