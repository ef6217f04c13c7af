package apiserver

import (
	"context"
	"fmt"
	"net/http"
	"net/url"
	"strings"

	"k8s.io/apiserver/pkg/server/mux"
)

// runReadyChecks calls the handler of each /readyz/NAME directly. Unlike a request of /readyz, this does not count
// in apiserver_request_total, where every failure uses up the API's error budget.
func runReadyChecks(ctx context.Context, paths *mux.PathRecorderMux) error {
	result := make(chan []string, 1)
	go func() { // Some checks ignore the context.
		var failed []string
		for _, path := range paths.ListedPaths() {
			if name, ok := strings.CutPrefix(path, "/readyz/"); ok {
				response := checkResponse{status: http.StatusOK}
				paths.ServeHTTP(&response, (&http.Request{Method: http.MethodGet, URL: &url.URL{Path: path}}).WithContext(ctx))
				if response.status != http.StatusOK {
					failed = append(failed, name)
				}
			}
		}
		result <- failed
	}()
	select {
	case <-ctx.Done():
		return fmt.Errorf("no answer: %w", ctx.Err())
	case failed := <-result:
		if len(failed) > 0 {
			return fmt.Errorf("checks fail: %s", strings.Join(failed, ", "))
		}
		return nil
	}
}

// checkResponse is a ResponseWriter that keeps only the status.
type checkResponse struct{ status int }

func (*checkResponse) Header() http.Header         { return http.Header{} }
func (*checkResponse) Write(p []byte) (int, error) { return len(p), nil }
func (r *checkResponse) WriteHeader(status int)    { r.status = status }
