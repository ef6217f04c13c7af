package nodefeed

import "time"

// accessCheckInterval is how long a session can outlast its node's rights. Each write is checked separately.
const accessCheckInterval = time.Minute

// checkAccessIfDue ends a session whose request the API server would now refuse. A bearer token is no longer in the request,
// so a client without a certificate is limited only by LimitAge.
func (s *Server) checkAccessIfDue(session *Session) {
	r := session.request
	if s.api == nil || r.TLS == nil || len(r.TLS.PeerCertificates) == 0 || time.Since(session.accessChecked) < accessCheckInterval {
		return
	}
	session.accessChecked = time.Now()
	go func() { // The check needs a large stack, and may call a webhook.
		if !s.api.Allows(r) {
			session.End()
		}
	}()
}
