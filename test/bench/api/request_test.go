//go:build system

package api

import (
	"bytes"
	"context"
	"fmt"
	"io"
	"net/http"
	"testing"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/runtime"
	"k8s.io/apimachinery/pkg/runtime/schema"
	"k8s.io/client-go/kubernetes/scheme"

	"github.com/tripod-cluster/tripod/test/harness/plane"
)

const (
	inJSON     = runtime.ContentTypeJSON
	inProtobuf = runtime.ContentTypeProtobuf
)

// encode puts an object into protobuf, as Kubernetes' own components send it.
func encode(o runtime.Object, gv schema.GroupVersion) ([]byte, error) {
	info, ok := runtime.SerializerInfoForMediaType(scheme.Codecs.SupportedMediaTypes(), inProtobuf)
	if !ok {
		return nil, fmt.Errorf("there is no serializer for %s", inProtobuf)
	}
	return runtime.Encode(scheme.Codecs.EncoderForVersion(info.Serializer, gv), o)
}

// request sends body, which may be nil, and returns the answer to be read and closed. An answer that is no success is an
// error.
func request(ctx context.Context, c *http.Client, method, url, accept string, body []byte) (*http.Response, error) {
	req, err := http.NewRequestWithContext(ctx, method, url, bytes.NewReader(body))
	if err != nil {
		return nil, err
	}
	req.Header.Set("Accept", accept)
	if body != nil {
		req.Header.Set("Content-Type", inProtobuf)
	}
	resp, err := c.Do(req)
	if err != nil {
		return nil, err
	}
	if resp.StatusCode >= 300 {
		defer resp.Body.Close()
		b, _ := io.ReadAll(io.LimitReader(resp.Body, 500)) // it is an error already
		return nil, fmt.Errorf("%s %s: %s: %s", method, url, resp.Status, b)
	}
	return resp, nil
}

// send sends body and reads the answer to its end.
func send(ctx context.Context, c *http.Client, method, url string, body []byte) error {
	resp, err := request(ctx, c, method, url, inProtobuf+", */*", body)
	if err != nil {
		return err
	}
	defer resp.Body.Close()
	_, err = io.Copy(io.Discard, resp.Body)
	return err
}

// connect returns n clients, each over a connection of its own to p.Spread(i) that is open.
func connect(t *testing.T, p *plane.Plane, n int) []*http.Client {
	t.Helper()
	all := make([]*http.Client, n)
	for i := range all {
		all[i] = p.HTTP(t)
	}
	plane.Each(t, n, func(ctx context.Context, i int) error {
		return send(ctx, all[i], http.MethodGet, p.Spread(i)+"/version", nil)
	})
	return all
}

// namespace makes one in which pods can be made, and returns its name.
func namespace(t *testing.T, p *plane.Plane) string {
	t.Helper()
	c := p.Client(t)
	ns, err := c.CoreV1().Namespaces().Create(t.Context(), &corev1.Namespace{ObjectMeta: metav1.ObjectMeta{GenerateName: "bench-"}}, metav1.CreateOptions{})
	if err != nil {
		t.Fatal(err)
	}
	plane.Await(t, "ServiceAccount of "+ns.Name, func(ctx context.Context) error {
		_, err := c.CoreV1().ServiceAccounts(ns.Name).Get(ctx, "default", metav1.GetOptions{})
		return err
	})
	return ns.Name
}
