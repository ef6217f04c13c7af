package podlogsapi

import (
	"crypto/hmac"
	"crypto/rand"
	"crypto/sha256"
	"fmt"
	"strconv"
	"strings"
	"time"
)

// TicketLifetime is how long a search allows polls of FollowRoute.
const TicketLifetime = 10 * time.Minute

// Tickets lets a peer recognize the polls that continue one of its searches, which the audit log has recorded. A ticket
// grants no right: each poll is authorized again.
type Tickets struct{ key []byte }

// NewTickets returns an issuer that accepts only its own tickets.
func NewTickets() Tickets { return Tickets{key: []byte(rand.Text())} }

// Issue returns the ticket for a user's search in the namespace with that UID.
func (t Tickets) Issue(user, namespaceUID string, q Query, now time.Time) string {
	mac := hmac.New(sha256.New, t.key)
	_, _ = fmt.Fprintf(mac, "%d %q", now.Unix(), []string{user, namespaceUID, q.Kind, q.Name, q.Container, q.Grep}) // A hash cannot fail.
	return fmt.Sprintf("%d.%x", now.Unix(), mac.Sum(nil))
}

// Accepts reports whether q.Ticket comes from a recent search by the same user for the same lines.
func (t Tickets) Accepts(user, namespaceUID string, q Query, now time.Time) bool {
	prefix, _, _ := strings.Cut(q.Ticket, ".")
	seconds, err := strconv.ParseInt(prefix, 10, 64)
	issued := time.Unix(seconds, 0)
	return err == nil && now.Sub(issued).Abs() < TicketLifetime && hmac.Equal([]byte(q.Ticket), []byte(t.Issue(user, namespaceUID, q, issued)))
}
