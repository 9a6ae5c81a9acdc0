package probe

import (
	"bytes"
	"context"
	"fmt"
	"io"
	"net"
	"net/netip"

	"golang.org/x/sync/errgroup"
	"golang.org/x/sys/unix"
)

// Server answers the other pods of a trial, and the kubelet's probe. Make one with [Listen].
type Server struct {
	token   string
	stream  net.Listener
	packets []net.PacketConn
}

// Listen opens the sockets of a server. Each address has a UDP socket of its own, so that a reply has the source
// to which the request went.
func Listen(ctx context.Context, token string, addresses []netip.Addr) (*Server, error) {
	stream, err := new(net.ListenConfig).Listen(ctx, "tcp", fmt.Sprint(":", Port))
	if err != nil {
		return nil, err
	}
	s := &Server{token: token, stream: stream}
	for _, addr := range addresses {
		conn, err := openSocket(netip.AddrPortFrom(addr, Port), unix.IPPROTO_UDP)
		if err != nil {
			s.close()
			return nil, err
		}
		s.packets = append(s.packets, conn)
	}
	return s, nil
}

// Serve answers until ctx ends, and closes the sockets.
func (s *Server) Serve(ctx context.Context) error {
	group, running := errgroup.WithContext(ctx)
	group.Go(func() error {
		<-running.Done()
		s.close()
		return nil
	})
	group.Go(s.greet)
	for _, conn := range s.packets {
		group.Go(func() error { return s.echo(conn) })
	}
	if err := group.Wait(); ctx.Err() == nil {
		return err
	}
	return nil
}

// greeting shows a client that it has reached a pod of a trial.
const greeting = "holdfast\n"

func (s *Server) greet() error {
	for {
		conn, err := s.stream.Accept()
		if err != nil {
			return err
		}
		_, _ = io.WriteString(conn, greeting) // The kubelet does not read it.
		conn.Close()
	}
}

// sourceQuestion follows the token in a datagram that asks for its own source address. Any other datagram comes back.
const sourceQuestion = "?"

func (s *Server) echo(conn net.PacketConn) error {
	buffer := make([]byte, maxPacketBytes)
	for {
		n, from, err := conn.ReadFrom(buffer)
		if err != nil {
			return err
		}
		answer := buffer[:n]
		if sender, ok := from.(*net.UDPAddr); ok && string(answer) == s.token+sourceQuestion {
			answer = []byte(sender.IP.String())
		} else if !bytes.HasPrefix(answer, []byte(s.token)) {
			continue
		}
		_, _ = conn.WriteTo(answer, from) // The sender notices a loss.
	}
}

func (s *Server) close() {
	s.stream.Close()
	for _, conn := range s.packets {
		conn.Close()
	}
}
