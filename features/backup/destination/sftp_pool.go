package destination

import (
	"context"
	"net"
	"time"

	"github.com/tripod-cluster/tripod/api/snapshotapi"
)

const (
	sftpIdleTimeout = 30 * time.Second
	// maxSFTPHandshakes stays below OpenSSH's default for MaxStartups.
	maxSFTPHandshakes = 4
	maxIdleSFTP       = 32
)

// sftpPool gives each operation its own connection, because closing it is the only way to cancel a request.
type sftpPool struct {
	config     snapshotapi.SSHConfig
	setting    string // the key of config in controld.yaml
	handshakes chan struct{}
	idle       chan sftpConn
}

type sftpConn struct {
	sftpFS
	conn      net.Conn
	idleTimer *time.Timer
}

func newSFTPPool(config snapshotapi.SSHConfig, setting string) *sftpPool {
	return &sftpPool{config, setting, make(chan struct{}, maxSFTPHandshakes), make(chan sftpConn, maxIdleSFTP)}
}

func (p *sftpPool) connect(ctx context.Context) (fileSystem, func(), error) {
	for ctx.Err() == nil {
		c, reused := p.takeIdle()
		if !reused {
			var err error
			if c, err = p.dial(ctx); err != nil {
				return nil, nil, connectError(err)
			}
		}
		stop := context.AfterFunc(ctx, c.close)
		if !reused || c.responds() {
			return c.sftpFS, func() {
				if stop() {
					p.putIdle(c)
				}
			}, nil
		}
		stop()
		c.close()
	}
	return nil, nil, ctx.Err()
}

func (p *sftpPool) dial(ctx context.Context) (c sftpConn, err error) {
	select {
	case p.handshakes <- struct{}{}:
		defer func() { <-p.handshakes }()
	case <-ctx.Done():
		return c, ctx.Err()
	}
	c.client, c.conn, err = dialSFTP(ctx, p.config, p.setting)
	return c, err
}

func (p *sftpPool) takeIdle() (sftpConn, bool) {
	for {
		select {
		case c := <-p.idle:
			if c.idleTimer.Stop() {
				return c, true
			}
		default:
			return sftpConn{}, false
		}
	}
}

func (p *sftpPool) putIdle(c sftpConn) {
	c.idleTimer = time.AfterFunc(sftpIdleTimeout, c.close)
	select {
	case p.idle <- c:
	default:
		c.close()
	}
}

// Close closes the idle connections.
func (p *sftpPool) Close() error {
	for c, ok := p.takeIdle(); ok; c, ok = p.takeIdle() {
		c.close()
	}
	return nil
}

func (c sftpConn) close() { c.conn.Close() }

func (c sftpConn) responds() bool {
	_, err := c.client.Getwd()
	return err == nil
}
