package bmc

import (
	"bytes"
	"crypto/hmac"
	"crypto/sha1"
	"crypto/sha256"
	"hash"
	"net"
	"slices"

	"github.com/bougou/go-ipmi/pkg/types"
)

// cipherSuite is an RMCP+ cipher suite that authenticates and encrypts.
type cipherSuite struct {
	id           types.CipherSuiteID
	hash         func() hash.Hash
	authCodeSize int
}

// cipherSuites are the allowed suites, in order of preference.
var cipherSuites = []cipherSuite{{17, sha256.New, 16}, {3, sha1.New, 12}}

func (s cipherSuite) mac(key []byte, parts ...[]byte) []byte {
	h := hmac.New(s.hash, key)
	h.Write(slices.Concat(parts...))
	return h.Sum(nil)
}

// The layout of RMCP+ packets is in sections 13.6, 13.20 and 13.21 of the IPMI 2.0 specification.
const (
	formatOffset      = 4
	payloadTypeOffset = 5
	payloadOffset     = 16
	nonceOffset       = payloadOffset + 8
	nonceEnd          = nonceOffset + 16
	roleOffset        = nonceEnd
	userOffset        = roleOffset + 3

	formatRMCPPlus   = 0x06
	payloadRAKP1     = 0x12
	payloadProtected = 0xc0 // an IPMI message that is encrypted and authenticated
)

// verifyingConn drops every packet of a session whose authentication code is missing or wrong. The IPMI library does not
// check responses, and fencing takes the response "off" as proof. The library serializes calls of Read and Write.
type verifyingConn struct {
	net.Conn
	suite    cipherSuite
	password string

	request      []byte // the packet that was sent last
	integrityKey []byte // nil before RAKP message 2
}

// Dial hands the connection to the library.
func (c *verifyingConn) Dial(_, _ string) (net.Conn, error) { return c, nil }

func (c *verifyingConn) Write(packet []byte) (int, error) {
	c.request = bytes.Clone(packet)
	return c.Conn.Write(packet)
}

func (c *verifyingConn) Read(buffer []byte) (int, error) {
	for {
		if n, err := c.Conn.Read(buffer); err != nil || c.accept(buffer[:n]) {
			return n, err
		}
	}
}

func (c *verifyingConn) accept(packet []byte) bool {
	if len(packet) <= payloadOffset || packet[formatOffset] != formatRMCPPlus {
		return false
	}
	sent, received := c.request[payloadTypeOffset], packet[payloadTypeOffset]
	if sent == payloadProtected {
		end := len(packet) - c.suite.authCodeSize
		return c.integrityKey != nil && end > payloadOffset &&
			hmac.Equal(packet[end:], c.suite.mac(c.integrityKey, packet[formatOffset:end])[:c.suite.authCodeSize])
	}
	if received != sent+1 { // Each handshake response has the payload type after that of its request.
		return false
	}
	if sent == payloadRAKP1 && len(packet) >= nonceEnd {
		// These are the keys SIK and K1 of sections 13.31 and 13.32.
		sessionKey := c.suite.mac([]byte(c.password), c.request[nonceOffset:nonceEnd], packet[nonceOffset:nonceEnd], c.request[roleOffset:roleOffset+1], c.request[userOffset:])
		c.integrityKey = c.suite.mac(sessionKey, bytes.Repeat([]byte{1}, 20))
	}
	return true
}
