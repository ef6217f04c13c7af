package apiserver

import "k8s.io/apiserver/pkg/apis/audit"

// RecordAuditEvent sends an event to the audit log and the webhook, whatever the policy. It is for the routes that come
// before authentication. It does not wait, and the caller must not modify the event afterwards.
func (s *Server) RecordAuditEvent(event *audit.Event) {
	if backend := s.front.GenericAPIServer.AuditBackend; backend != nil {
		backend.ProcessEvents(event)
	}
}
