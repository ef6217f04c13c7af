package bmc

import (
	"context"
	"encoding/hex"
	"errors"
	"fmt"
	"net"
	"time"

	ipmi "github.com/bougou/go-ipmi/pkg/client"
	"github.com/bougou/go-ipmi/pkg/command/chassis"
	"github.com/bougou/go-ipmi/pkg/types"

	"github.com/tripod-cluster/tripod/api/machine"
)

const (
	ipmiAttemptTimeout = 2 * time.Second
	ipmiRetries        = 2
	maxIPMIPassword    = 20

	// These are completion codes from table 5-2 of the IPMI 2.0 specification.
	codeBusy         = 0xc0
	codeTimeout      = 0xc3
	codeInitializing = 0xd2
	codeWrongState   = 0xd5
)

type ipmiSession struct {
	address string
	client  *ipmi.Client
}

// OpenIPMI logs in with cipher suite 17 or 3. It does not ask for the BMC's list of suites, which can be wrong or slow.
func OpenIPMI(ctx context.Context, spec machine.IPMI, password string) (Session, error) {
	if len(password) > maxIPMIPassword {
		return nil, fmt.Errorf("%w: IPMI allows passwords of at most %d bytes; set a shorter one", ErrRejected, maxIPMIPassword)
	}
	err := fmt.Errorf("%w: cipher suite %d is not allowed; use 17 or 3", ErrRejected, spec.CipherSuite)
	for _, suite := range cipherSuites {
		if spec.CipherSuite != 0 && spec.CipherSuite != int(suite.id) {
			continue
		}
		// Some BMCs accept suite 17 and then compute wrong keys, so a failed login also leads to the next suite.
		session, suiteErr := openIPMIWithSuite(ctx, spec.Login, password, suite)
		if suiteErr == nil {
			return session, nil
		}
		if !errors.Is(err, ErrLogin) {
			err = suiteErr
		}
	}
	return nil, err
}

func openIPMIWithSuite(ctx context.Context, login machine.Login, password string, suite cipherSuite) (Session, error) {
	address := withDefaultPort(login.Address, "623")
	client, err := ipmi.NewClient("", 0, login.Username, password) // verifyingConn has the address.
	if err != nil {
		return nil, fmt.Errorf("%w: %w", ErrRejected, err)
	}
	conn, err := (&net.Dialer{}).DialContext(ctx, "udp", address)
	if err != nil {
		return nil, unreachableError(address, err)
	}
	client.WithUDPProxy(&verifyingConn{Conn: conn, suite: suite, password: password}).WithCipherSuiteID(suite.id).
		WithMaxPrivilegeLevel(types.PrivilegeLevelOperator).WithTimeout(ipmiAttemptTimeout).WithRetry(ipmiRetries)
	s := &ipmiSession{address: address, client: client}
	if err := s.handshake(ctx, login, suite); err != nil {
		_ = conn.Close()
		return nil, err
	}
	if _, err := client.SetSessionPrivilegeLevel(ctx, types.PrivilegeLevelOperator); err != nil {
		s.Close()
		return nil, s.commandError(err)
	}
	return s, nil
}

// handshake replaces the library's Connect, whose error does not tell a wrong cipher suite from a refused login.
func (s *ipmiSession) handshake(ctx context.Context, login machine.Login, suite cipherSuite) (err error) {
	defer func() { // The library parses these unauthenticated packets, which must not be able to crash a peer.
		if v := recover(); v != nil {
			err = unreachableError(s.address, fmt.Errorf("malformed packet: %v", v))
		}
	}()
	_, err = s.client.OpenSession(ctx) // It refuses an answer with other algorithms, such as none.
	if isNetworkError(ctx, err) {
		return unreachableError(s.address, err)
	}
	if err != nil {
		return fmt.Errorf("the BMC at %s opens no session with cipher suite %d (%w): enable suite 17 or 3 on it", s.address, suite.id, err)
	}
	if _, err = s.client.RAKPMessage1(ctx); err == nil {
		_, err = s.client.RAKPMessage3(ctx)
	}
	if err == nil {
		return nil
	}
	if isNetworkError(ctx, err) {
		return unreachableError(s.address, err)
	}
	if status, ok := errors.AsType[*types.RmcpStatusError](err); ok {
		switch status.StatusCode() {
		case types.RmcpStatusCodeNoResToCreateSess, types.RmcpStatusCodeNoResToCreateSessAtRole, types.RmcpStatusCodeInvalidSessionID, types.RmcpStatusCodeInactiveSessionID:
			return fmt.Errorf("%w: %w; if this lasts, close its other sessions or restart the BMC", ErrBusy, status)
		}
	}
	return loginError(login)
}

// isNetworkError distinguishes silence from a refusal, which some BMCs send in a form that the library cannot parse.
func isNetworkError(ctx context.Context, err error) bool {
	_, ok := errors.AsType[*net.OpError](err)
	return ok || err != nil && ctx.Err() != nil
}

func (s *ipmiSession) Read(ctx context.Context) (Reading, error) {
	reading := Reading{Power: machine.PowerOff}
	guid, err := s.client.GetSystemGUID(ctx)
	if err == nil {
		reading.UUID = hex.EncodeToString(guid.GUID[:])
	} else if err = s.commandError(err); !errors.Is(err, ErrRejected) { // The command is optional.
		return Reading{}, err
	}
	status, err := s.client.GetChassisStatus(ctx)
	if err != nil {
		return Reading{}, s.commandError(err)
	}
	if status.PowerIsOn {
		reading.Power = machine.PowerOn
	}
	return reading, nil
}

func (s *ipmiSession) Send(ctx context.Context, command Command) error {
	control, ok := map[Command]chassis.ChassisControl{
		On: chassis.ChassisControlPowerUp, ForceOff: chassis.ChassisControlPowerDown, Shutdown: chassis.ChassisControlSoftShutdown,
	}[command]
	if !ok {
		return fmt.Errorf("%w: unknown command %q", ErrRejected, command)
	}
	if _, err := s.client.ChassisControl(ctx, control); err != nil {
		return s.commandError(err)
	}
	return nil
}

func (s *ipmiSession) commandError(err error) error {
	response, ok := errors.AsType[*types.ResponseError](err)
	if !ok {
		return unreachableError(s.address, err)
	}
	switch response.CompletionCode() {
	case codeTimeout:
		return unreachableError(s.address, err)
	case codeBusy, codeInitializing, codeWrongState:
		return fmt.Errorf("%w: %w", ErrBusy, err)
	}
	return fmt.Errorf("%w: %w; check that the account has the Operator role", ErrRejected, err)
}

// Close logs out, because a BMC has few session slots.
func (s *ipmiSession) Close() {
	ctx, cancel := context.WithTimeout(context.Background(), time.Second)
	defer cancel()
	_ = s.client.Close(ctx) // The BMC expires a session that stays open.
}
