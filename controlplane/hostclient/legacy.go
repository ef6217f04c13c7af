package hostclient

import (
	"net/http"

	"github.com/tripod-cluster/tripod/internal/hostapi"
)

// lacksOperationsRoutes recognizes a node of a release before 29571a3. It asks the API server about the operations
// certificate, which has no permissions. For that reason, no operations route may respond with status 403.
func lacksOperationsRoutes(route hostapi.Spec, response *http.Response) bool {
	return isOperationsRoute(route) && response.StatusCode == http.StatusForbidden
}
