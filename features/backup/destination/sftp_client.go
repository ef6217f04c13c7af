package destination

import (
	"context"
	"fmt"
	"net"
	"time"

	"github.com/pkg/sftp"
	"golang.org/x/crypto/ssh"

	"github.com/tripod-cluster/tripod/api/snapshotapi"
	"github.com/tripod-cluster/tripod/internal/host/settingfile"
	"github.com/tripod-cluster/tripod/internal/host/textfile"
)

// sshHandshake bounds how long it takes to connect.
const sshHandshake = 20 * time.Second

// dialSFTP returns an SFTP client and its connection, which outlive ctx. Close the connection and not the client, whose
// Close waits for the server. Errors name the configuration key setting.
func dialSFTP(ctx context.Context, c snapshotapi.SSHConfig, setting string) (_ *sftp.Client, _ net.Conn, err error) {
	pem, err := settingfile.ReadSecret(setting+".keyFile", c.KeyFile)
	if err != nil {
		return nil, nil, err
	}
	key, err := ssh.ParsePrivateKey(textfile.NormalizeArmor([]byte(pem)))
	if err != nil {
		return nil, nil, fmt.Errorf("%s.keyFile: %w", setting, err)
	}
	host, _, _, _, err := ssh.ParseAuthorizedKey([]byte(c.HostKey))
	if err != nil {
		return nil, nil, fmt.Errorf("%s.hostKey: %w", setting, err)
	}
	addr := c.Address
	if _, _, err := net.SplitHostPort(addr); err != nil {
		addr = net.JoinHostPort(addr, "22")
	}
	raw, err := (&net.Dialer{Timeout: sshHandshake}).DialContext(ctx, "tcp", addr)
	if err != nil {
		return nil, nil, err
	}
	defer func() {
		if err != nil {
			raw.Close()
		}
	}()
	defer context.AfterFunc(ctx, func() { raw.Close() })()
	_ = raw.SetDeadline(time.Now().Add(sshHandshake))
	conn, chans, reqs, err := ssh.NewClientConn(raw, addr, &ssh.ClientConfig{
		User: c.User, Auth: []ssh.AuthMethod{ssh.PublicKeys(key)},
		HostKeyCallback: ssh.FixedHostKey(host), HostKeyAlgorithms: hostKeyAlgorithms(host),
	})
	if err != nil {
		return nil, nil, err
	}
	_ = raw.SetDeadline(time.Time{})
	client := ssh.NewClient(conn, chans, reqs)
	// Sequential writes would transfer only 32 KiB per round trip.
	files, err := sftp.NewClient(client, sftp.UseConcurrentWrites(true))
	if err != nil {
		return nil, nil, fmt.Errorf("the host offers no SFTP: %w", err)
	}
	return files, raw, nil
}

// hostKeyAlgorithms returns the signature algorithms of a host key. An RSA key has several.
func hostKeyAlgorithms(k ssh.PublicKey) []string {
	if k.Type() == ssh.KeyAlgoRSA {
		return []string{ssh.KeyAlgoRSASHA512, ssh.KeyAlgoRSASHA256}
	}
	return []string{k.Type()}
}
