package config

import (
	"crypto/x509"
	"errors"
	"fmt"
	"strings"

	"github.com/tripod-cluster/tripod/internal/syslog"
)

// LogForwarding returns ContainerLogSyslog and ContainerLogSyslogCA. An empty key gives a zero value.
func (c Config) LogForwarding() (server syslog.Server, roots *x509.CertPool, err error) {
	if c.ContainerLogSyslog != "" {
		if server, err = syslog.ParseServer(c.ContainerLogSyslog); err != nil {
			return syslog.Server{}, nil, fmt.Errorf("containerLogSyslog: %w", err)
		}
	}
	if c.ContainerLogSyslogCA == "" {
		return server, nil, nil
	}
	if strings.Contains(c.ContainerLogSyslogCA, "PRIVATE KEY") {
		return syslog.Server{}, nil, errors.New("containerLogSyslogCA: the value has a private key, which every node would receive: give only certificates")
	}
	roots = x509.NewCertPool()
	if !roots.AppendCertsFromPEM([]byte(c.ContainerLogSyslogCA)) {
		return syslog.Server{}, nil, errors.New("containerLogSyslogCA: the value has no PEM certificate: give the text of the certificate, not a path")
	}
	if server.Protocol == "udp" || server.Protocol == "tcp" {
		return syslog.Server{}, nil, errors.New("containerLogSyslogCA: the logs would be sent without encryption: write tls:// in containerLogSyslog, or remove the CA")
	}
	return server, roots, nil
}
