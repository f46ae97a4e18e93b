using System.Collections.Concurrent;
using System.Threading.Channels;
using Akka.Actor;
using Akka.Configuration;
using Firecloud.Client;
using Firecloud.Hosting;
using Firecloud.Protocol.Gateways;
using Firecloud.Protocol.Messages;
using Firecloud.Protocol.Model;
using Firecloud.TestSupport.Clusters;
using Firecloud.TestSupport.Data;
using Microsoft.Extensions.Time.Testing;

namespace Firecloud.Tests.Client;

/// <summary>
/// A fake embedded node whose responses are supplied by the test, together with a client that uses a fake clock.
/// </summary>
internal sealed class ScriptedNode : IStore, IAsyncDisposable
{
    public static readonly TimeSpan Timeout = Polling.Timeout;

    private readonly Channel<PendingRequest> _requests = Channel.CreateUnbounded<PendingRequest>();

    public ScriptedNode()
    {
        var config = ConfigurationFactory.ParseString("akka.loglevel = OFF\nakka.stdout-loglevel = OFF");
        System = ActorSystem.Create("scripted", config);
        Register(System);
        Client = System.Firecloud();
        Client.Time = Time;
    }

    public static OperationResult NoQuorum { get; } = OperationResult.Refused(RefusalCode.NoQuorum, "No quorum.");

    public static OperationResult Unknown { get; } = OperationResult.Unknown("No response.");

    public ActorSystem System { get; }

    public FirecloudClient Client { get; }

    public FakeTimeProvider Time { get; } = new();

    /// <summary>Gets or sets the handler of the client's cancellation requests, which are ignored by default.</summary>
    public Action<PendingRequest>? OnCancel { get; set; }

    /// <summary>Gets or sets the response to a new holder's search for earlier attached keys, by default none.</summary>
    public OperationResult AttachmentHead { get; set; } = new(ResultKind.Done) { ValueKnown = true };

    public ConcurrentQueue<CompletedRequest> Reported { get; } = [];

    public int QueuedRequestCount => _requests.Reader.Count;

    public Member Address { get; init; } = new("127.0.0.1", 1);

    public CellView? Cells => null;

    public SizeLimits? Limits { get; } = new(100, 1000);

    public static OperationResult Applied(ulong sequence = 1) =>
        new(ResultKind.Done)
        {
            Outcome = Outcome.Applied,
            ValueKnown = true,
            Version = Make.Version(1, sequence),
        };

    public static OperationResult NotMatched(string? current) =>
        new(ResultKind.Done)
        {
            Outcome = Outcome.NotMatched,
            ValueKnown = true,
            Value = current is null ? null : Make.Bytes(current),
        };

    /// <summary>Makes this node the local node of an actor system.</summary>
    public void Register(ActorSystem system) => new LocalNode(this, () => [Address]).Register(system);

    /// <summary>Waits for the next request from the client.</summary>
    public Task<PendingRequest> NextAsync() => _requests.Reader.ReadAsync().AsTask().WaitAsync(Timeout);

    /// <summary>Completes the next request after a delay on the fake clock, and returns its operation.</summary>
    public async Task<Operation> RespondAsync(OperationResult result, double afterSeconds = 0)
    {
        var request = await NextAsync();
        Time.Advance(TimeSpan.FromSeconds(afterSeconds));
        request.Complete(result);
        return request.Operation;
    }

    public void Submit(PendingRequest request)
    {
        if (AttachmentKeys.IsHead(request.Key.Span))
            request.Complete(AttachmentHead);
        else
            _requests.Writer.TryWrite(request);
    }

    public void Submit(IReadOnlyList<PendingRequest> requests)
    {
        foreach (var request in requests)
            Submit(request);
    }

    public void Cancel(PendingRequest request) => OnCancel?.Invoke(request);

    public void Report(CompletedRequest request) => Reported.Enqueue(request);

    public async ValueTask DisposeAsync() => await System.Terminate();
}
