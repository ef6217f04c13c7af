package apiserver_test

import (
	"context"
	"fmt"
	"io"
	"net/http"
	"sync"
	"testing"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"k8s.io/client-go/rest"

	"github.com/tripod-cluster/tripod/internal/pki"
	"github.com/tripod-cluster/tripod/store"
)

// startupPollingClient sends requests from the moment the server starts. Its RBAC objects are already in the store.
type startupPollingClient struct {
	client *http.Client
	url    string

	responseCount int
	rejections    []string
}

func newStartupPollingClient(c *cluster, p store.Proposer) (*startupPollingClient, error) {
	for key, value := range map[string]string{
		"clusterroles/early":        `{"kind":"ClusterRole","apiVersion":"rbac.authorization.k8s.io/v1","metadata":{"name":"early"},"rules":[{"apiGroups":[""],"resources":["configmaps"],"verbs":["list"]}]}`,
		"clusterrolebindings/early": `{"kind":"ClusterRoleBinding","apiVersion":"rbac.authorization.k8s.io/v1","metadata":{"name":"early"},"subjects":[{"kind":"User","apiGroup":"rbac.authorization.k8s.io","name":"early"}],"roleRef":{"apiGroup":"rbac.authorization.k8s.io","kind":"ClusterRole","name":"early"}}`,
	} {
		put := &pb.InternalRaftRequest{Put: &pb.PutRequest{Key: []byte("/registry/" + key), Value: []byte(value)}}
		if res, err := p.Propose(context.Background(), put); err != nil || res.Err != nil {
			return nil, fmt.Errorf("put %s: %w, %w", key, err, res.Err)
		}
	}
	ca, err := c.dir.Authority()
	if err != nil {
		return nil, err
	}
	cfg := c.anonymous()
	if cfg.CertData, cfg.KeyData, err = ca.Issue(pki.Leaf{CommonName: "early", Client: true}, time.Now()); err != nil {
		return nil, err
	}
	client, err := rest.HTTPClientFor(cfg)
	return &startupPollingClient{client: client, url: cfg.Host + "/api/v1/configmaps?limit=1"}, err
}

// poll sends requests until stop is called.
func (e *startupPollingClient) poll() (stop func()) {
	ctx, cancel := context.WithCancel(context.Background())
	var wg sync.WaitGroup
	wg.Go(func() {
		for ; ctx.Err() == nil; time.Sleep(time.Millisecond) {
			req, err := http.NewRequestWithContext(ctx, http.MethodGet, e.url, nil)
			if err != nil {
				panic(err)
			}
			resp, err := e.client.Do(req)
			if err != nil {
				continue // the port is not open yet, or stop was called
			}
			body, _ := io.ReadAll(resp.Body)
			resp.Body.Close()
			if e.responseCount++; resp.StatusCode == http.StatusUnauthorized || resp.StatusCode == http.StatusForbidden {
				e.rejections = append(e.rejections, string(body))
			}
		}
	})
	return func() { cancel(); wg.Wait() }
}

// A starting server has not loaded its roles yet, and must not reject clients because of that.
func TestStartup_NoRejectionsBeforeCachesSync(t *testing.T) {
	c := start(t)
	if c.early.responseCount == 0 || len(c.early.rejections) > 0 {
		t.Errorf("got %d responses during startup with %d rejections, want responses and no rejections: %.300q", c.early.responseCount, len(c.early.rejections), c.early.rejections)
	}
}
