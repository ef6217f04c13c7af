package apiserver

import (
	"fmt"
	"path/filepath"

	"sigs.k8s.io/yaml"

	"github.com/tripod-cluster/tripod/internal/host/inputlimit"
	"github.com/tripod-cluster/tripod/internal/host/yamlfile"
)

// anonymous lets a request without credentials see health, as load balancers
// do, and nothing else.
const anonymous = `
enabled: true
conditions:
- path: /livez
- path: /readyz
- path: /healthz
`

// builtinAuthentication is what holds where the operator gives no file.
const builtinAuthentication = `
apiVersion: apiserver.config.k8s.io/v1
kind: AuthenticationConfiguration
`

// authenticationFile is the file that upstream reads, and reads again when it
// changes.
func authenticationFile(s *settings) string {
	return filepath.Join(s.RuntimeDir, "authentication.yaml")
}

// mergeAuthentication is the operator's AuthenticationConfiguration with our
// rule for requests without credentials, unless it has one of its own. Upstream
// would let them in everywhere.
func mergeAuthentication(own []byte) ([]byte, error) {
	var config, rule map[string]any
	if err := yamlfile.UnmarshalStrict(own, &config); err != nil {
		return nil, err
	}
	if config["kind"] != "AuthenticationConfiguration" {
		return nil, fmt.Errorf("its kind is %v, not AuthenticationConfiguration", config["kind"])
	}
	if err := yamlfile.Unmarshal([]byte(anonymous), &rule); err != nil {
		return nil, err
	}
	if config["anonymous"] == nil {
		config["anonymous"] = rule
	}
	return yaml.Marshal(config)
}

// writeAuthentication writes what upstream reads and says whether it changed.
func writeAuthentication(s *settings) (changed bool, err error) {
	own := []byte(builtinAuthentication)
	if s.AuthenticationConfig != "" {
		if own, err = inputlimit.File.ReadFile(s.AuthenticationConfig); err != nil {
			return false, fmt.Errorf("read authentication configuration: %w", err)
		}
	}
	merged, err := mergeAuthentication(own)
	if err != nil {
		return false, fmt.Errorf("authentication configuration %s: %w", s.AuthenticationConfig, err)
	}
	if changed, err = replaceRuntimeFile(authenticationFile(s), merged); err != nil {
		return false, fmt.Errorf("write authentication configuration: %w", err)
	}
	return changed, nil
}
