// Tests the recipe for grpc-go in the module's README, with the helpers of rules_test.go.
package main

import (
	"context"
	"errors"
	"net"
	"testing"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/health"
	checks "google.golang.org/grpc/health/grpc_health_v1"
	"google.golang.org/grpc/status"
	shop "google.golang.org/grpc/test/grpc_testing"
)

// shopServer ends each call with the next of its results.
type shopServer struct {
	shop.UnimplementedTestServiceServer
	results chan func(context.Context) error
}

func (server *shopServer) UnaryCall(ctx context.Context, _ *shop.SimpleRequest) (*shop.SimpleResponse, error) {
	return &shop.SimpleResponse{Username: "ann"}, (<-server.results)(ctx)
}

func (server *shopServer) StreamingOutputCall(_ *shop.StreamingOutputCallRequest, stream shop.TestService_StreamingOutputCallServer) error {
	check(stream.Send(&shop.StreamingOutputCallResponse{}))
	return (<-server.results)(stream.Context())
}

func TestGRPCCallsAreCountedByTheirStatus(t *testing.T) {
	agent, options := mock(t)
	rules, reports := openService(t, agent, options)
	server, service := grpc.NewServer(cairnOptions(rules)...), &shopServer{results: make(chan func(context.Context) error, 1)}
	shop.RegisterTestServiceServer(server, service)
	checks.RegisterHealthServer(server, health.NewServer())
	listener := must(net.Listen("tcp", "127.0.0.1:0"))
	go server.Serve(listener)
	defer server.Stop()
	conn := must(grpc.Dial(listener.Addr().String(), grpc.WithInsecure()))
	defer conn.Close()
	client, leaves := shop.NewTestServiceClient(conn), status.Error(codes.Canceled, "the client leaves")

	// If this counted, the first case would see a success.
	must(checks.NewHealthClient(conn).Check(background, &checks.HealthCheckRequest{}))
	for _, one := range []struct {
		result        error
		unary, stream counted
	}{
		{status.Error(codes.Internal, ""), failed, failedStream},
		{errors.New("without a status"), failed, failedStream},
		{status.Error(codes.DeadlineExceeded, "of a database"), failed, failedStream},
		{status.Error(codes.NotFound, ""), answered, streamed},
		{nil, answered, streamed},
		{leaves, abandoned, streamed},
	} {
		prepare := func() context.Context {
			ctx, cancel := context.WithCancel(background)
			t.Cleanup(cancel)
			service.results <- func(served context.Context) error {
				if one.result != leaves {
					return one.result
				}
				cancel()
				<-served.Done()
				return served.Err()
			}
			return ctx
		}
		response, err := client.UnaryCall(prepare(), &shop.SimpleRequest{})
		equal(t, status.Code(err), status.Code(one.result))
		equal(t, response.GetUsername() == "ann", one.result == nil)
		got, _ := awaitEnd(reports)
		equal(t, got, one.unary)

		_, _ = client.StreamingOutputCall(prepare(), &shop.StreamingOutputCallRequest{})
		got, _ = awaitEnd(reports)
		equal(t, got, one.stream)
	}
}
