package standby

import (
	"context"
	"encoding/json"
	"fmt"
	"reflect"
	"time"

	"github.com/tripod-cluster/tripod/internal/host/aligned"
	"github.com/tripod-cluster/tripod/internal/host/delay"
)

const (
	credentialsInterval = time.Minute
	// absenceGrace covers a restart of the standby.
	absenceGrace = 10 * time.Second
	// firstUpdateDelay lets the DNS server open its sockets before the first attachment.
	firstUpdateDelay = 100 * time.Millisecond
	// tableReplacementDelay postpones the first attachment of a noded that could not fetch the tables' socket. The attachment
	// closes that socket, which deletes its tables, and noded waits up to 17 seconds before it writes its own policy rules.
	tableReplacementDelay = 20 * time.Second
)

// Run keeps the standby up to date until ctx ends, and then asks it to take over.
func (l *Link) Run(ctx context.Context) {
	for pause := l.attachDelay; delay.Sleep(ctx, pause); pause = aligned.Shorten(updateInterval) {
		l.setProblem(l.sync(false))
	}
	l.setProblem(l.sync(true))
}

// sync sends one update. If the connection has broken, it attaches again at once.
func (l *Link) sync(stopping bool) error {
	l.mu.Lock()
	socketsAdded := l.socketsAdded
	l.mu.Unlock()
	if l.conn != nil && !socketsAdded && l.sendUpdate(stopping) == nil {
		return nil
	}
	if err := l.attach(); err != nil {
		return err
	}
	return l.sendUpdate(stopping)
}

func (l *Link) attach() error {
	l.mu.Lock()
	sockets, err := l.sockets.clone()
	l.socketsAdded = err != nil
	l.mu.Unlock()
	if err != nil {
		return err
	}
	defer sockets.close()
	conn, _, returned, err := call(l.cfg.Dir, request{Action: actionAttach, DNS: l.cfg.DNS}, sockets)
	returned.close()
	l.disconnect() // Closing the old connection last avoids a takeover.
	l.conn = conn
	return err
}

func (l *Link) disconnect() {
	if l.conn != nil {
		l.conn.Close()
	}
	l.conn, l.sentRecords, l.sentSettings, l.sentCredentials = nil, nil, nil, time.Time{}
}

func (l *Link) sendUpdate(stopping bool) error {
	var u update
	if l.Server != nil {
		u = l.nextUpdate(stopping)
	}
	u.Stopping = stopping
	if err := l.conn.SetWriteDeadline(time.Now().Add(exchangeTimeout)); err != nil {
		l.disconnect()
		return err
	}
	if err := json.NewEncoder(l.conn).Encode(u); err != nil {
		l.disconnect()
		return err
	}
	return nil
}

// nextUpdate records its result as sent.
func (l *Link) nextUpdate(stopping bool) (u update) {
	if changes := l.Server.Changes(); l.sentRecords == nil || changes != l.sentChanges {
		records := newRecordSet(l.Server.Records())
		u = l.sentRecords.changesTo(records)
		l.sentRecords, l.sentChanges = records, changes
	}
	if settings := l.Server.Settings(); l.sentSettings == nil || !reflect.DeepEqual(&settings, l.sentSettings) {
		u.Settings, l.sentSettings = &settings, &settings
	}
	if !stopping && time.Since(l.sentCredentials) < credentialsInterval {
		return u
	}
	l.sentCredentials = time.Now()
	credentials, err := l.cfg.Credentials()
	if err != nil {
		l.cfg.Log.Warn("cannot give the node's certificate to the standby", "err", err)
		return u
	}
	u.Credentials = &credentials
	return u
}

func (l *Link) setProblem(err error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.problem == nil {
		l.problemSince = time.Now()
	}
	l.problem = err
}

// Problem returns an error if the standby has been unreachable for longer than its restart takes.
func (l *Link) Problem() error {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.problem == nil || time.Since(l.problemSince) < absenceGrace {
		return nil
	}
	return fmt.Errorf("%s does not answer, so while noded is stopped, cluster DNS fails and a firewall reload lifts network policies: run `systemctl restart %[1]s` (%w)", Unit, l.problem)
}
