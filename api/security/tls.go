package security

import "crypto/tls"

// CipherSuites returns the TLS 1.2 cipher suites that servers accept. They have forward secrecy and authenticated
// encryption, as all TLS 1.3 suites do.
func (Settings) CipherSuites() []uint16 {
	return []uint16{
		tls.TLS_ECDHE_ECDSA_WITH_AES_128_GCM_SHA256, tls.TLS_ECDHE_RSA_WITH_AES_128_GCM_SHA256,
		tls.TLS_ECDHE_ECDSA_WITH_AES_256_GCM_SHA384, tls.TLS_ECDHE_RSA_WITH_AES_256_GCM_SHA384,
		tls.TLS_ECDHE_ECDSA_WITH_CHACHA20_POLY1305_SHA256, tls.TLS_ECDHE_RSA_WITH_CHACHA20_POLY1305_SHA256,
	}
}

// MinTLS returns the minimum TLS version as a constant of crypto/tls.
func (s Settings) MinTLS() uint16 {
	if s.TLSMinVersion == "1.3" {
		return tls.VersionTLS13
	}
	return tls.VersionTLS12
}

// RestrictTLS applies the cipher suites and the minimum version to a server's configuration.
func (s Settings) RestrictTLS(c *tls.Config) {
	c.MinVersion, c.CipherSuites = max(c.MinVersion, s.MinTLS()), s.CipherSuites()
}
