package workload

import (
	"io"
	"net/http"
	"time"

	"github.com/tripod-cluster/tripod/test/suites/chaos/internal/driver"
	"github.com/tripod-cluster/tripod/test/suites/chaos/internal/history"
)

// SingletonPod is the pod of manifests/singleton.yaml.
const SingletonPod = "singleton-0"

const singletonPort = 8099

// ServeSingleton records the requests of the singleton pod until the result is closed.
func ServeSingleton(d *driver.Driver, recorder *history.Recorder) (io.Closer, error) {
	listener, err := d.ListenOnSwitch(singletonPort)
	if err != nil {
		return nil, err
	}
	server := &http.Server{ReadHeaderTimeout: 5 * time.Minute, Handler: http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) {
		query := r.URL.Query()
		recorder.WithHistory(func(h *history.History) {
			h.AddSingletonRequest(query.Get("instance"), d.HostNumber(query.Get("node")), time.Now())
		})
	})}
	go func() { _ = server.Serve(listener) }() // The invariant single-instance fails if the requests stop.
	return server, nil
}
