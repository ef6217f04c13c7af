package apiserver

import (
	"fmt"
	"os"
	"path/filepath"
)

// runtimeFiles are the paths of the configuration that upstream reads.
type runtimeFiles struct{ authentication, authorization, encryption, auditPolicy string }

// writeRuntimeFiles writes the configuration that upstream reads from files and
// that the operator leaves to us.
func writeRuntimeFiles(s *settings) (runtimeFiles, error) {
	if err := os.MkdirAll(s.RuntimeDir, 0o700); err != nil {
		return runtimeFiles{}, fmt.Errorf("make runtime directory: %w", err)
	}
	f := runtimeFiles{authentication: authenticationFile(s), auditPolicy: s.AuditPolicy}
	if _, err := writeAuthentication(s); err != nil {
		return f, err
	}
	var err error
	if f.encryption, err = encryptionCopy(s).create(); err != nil {
		return f, err
	}
	if f.authorization, err = authorizationCopy(s).create(); err != nil {
		return f, err
	}
	if f.auditPolicy != "" {
		return f, nil
	}
	f.auditPolicy = filepath.Join(s.RuntimeDir, "audit-policy.yaml")
	if err := os.WriteFile(f.auditPolicy, []byte(auditPolicyFor(s.Security)), 0o600); err != nil {
		return f, fmt.Errorf("write audit policy: %w", err)
	}
	return f, nil
}
