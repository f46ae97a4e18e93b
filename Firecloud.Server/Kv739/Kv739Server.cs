// Serves the legacy kv739 text protocol (docs/reference/kv739.md) on the node's UDP port.
//
// A client may send the same PUT to several nodes. The client address and the request ID identify the request. The first node to
// receive the request stores a claim in a ClaimBucket, which records a version below all later writes to the key.
// Every node then submits the PUT with the same request ID and the version from the claim. The store therefore treats the copies
// as retries of one write and applies the PUT at most once. See "Deduplication watermark rule" in docs/internals/protocol.md.
//
// Each claim costs two additional reads and a write, and expires after ten minutes. A duplicate that arrives after that is
// treated as a new request.
using System.Collections.Concurrent;
using System.Diagnostics;
using System.IO.Hashing;
using System.Net;
using System.Text;
using Akka.Actor;
using Akka.Event;
using Firecloud.Actors.Access;
using Firecloud.Actors.Load;
using Firecloud.Actors.Node;
using Firecloud.Actors.Settings;
using Firecloud.Common.Timing;
using Firecloud.Protocol.Fairness;
using Firecloud.Protocol.Gateways;
using Firecloud.Protocol.Messages;
using Firecloud.Protocol.Model;
using Firecloud.Server.Access;
using Firecloud.Transport;
using Firecloud.Transport.Management;

namespace Firecloud.Server.Kv739;

/// <summary>Serves GET and PUT datagrams of the legacy kv739 text protocol.</summary>
internal sealed class Kv739Server : IAsyncDisposable
{
    private const int TimeoutMs = 3000;
    private const int MaxInFlight = 4096;
    private const int MaxClaimAttempts = 16;

    /// <summary>
    /// The update that records the first use of a request ID. It sets an expiring value only if the bucket is unchanged.
    /// </summary>
    internal static readonly Update CreateClaim = new()
    {
        If = UpdateCondition.VersionEquals,
        Change = UpdateChange.Set,
        Expiry = ExpiryRule.At,
    };

    private readonly ActorSystem _system;
    private readonly FirecloudNode _node;
    private readonly ConcurrentDictionary<(IPEndPoint, ulong), bool> _inFlight = new();
    private readonly AuditLog _audit;

    private Kv739Server(ActorSystem system, FirecloudNode node)
    {
        _system = system;
        _node = node;
        _audit = new AuditLog(node.Settings.Security.Audit, Logging.GetLogger(system, "kv739"), system.Time());
    }

    public static async Task<Kv739Server> StartAsync(ActorSystem system, FirecloudNode node)
    {
        var server = new Kv739Server(system, node);
        await UdpTransport.Manage(system, new SetTextHandler(server.OnText));
        return server;
    }

    public async ValueTask DisposeAsync()
    {
        _audit.LogRefusalCounts();
        if (!_system.WhenTerminated.IsCompleted)
            await UdpTransport.Manage(_system, new SetTextHandler(null));
    }

    /// <summary>Starts processing a request datagram. The response is sent asynchronously.</summary>
    internal void OnText(ReadOnlySpan<byte> text, IDatagramReply reply)
    {
        if (Kv739Request.TryParse(text) is not { } request)
            return;
        // Drop the PUT while the audit log has a backlog. The client retries, so this acts as backpressure.
        if (request.IsPut && _audit.Includes(isAdmin: false) && _audit.Output.HasAuditBacklog)
            return;
        // A client that still waits sends the PUT again.
        var sender = new Sender(reply.From, _node);
        if (request.IsPut && sender.MayHaveLeft())
            return;
        // A duplicate of an in-flight request can be dropped, because the response to the original goes to the same address.
        if (_inFlight.Count >= MaxInFlight || !_inFlight.TryAdd((reply.From, request.Id), true))
            return;
        _ = ProcessRequestAsync(request, sender, reply);
    }

    private async Task ProcessRequestAsync(Kv739Request request, Sender sender, IDatagramReply reply)
    {
        var start = Stopwatch.GetTimestamp();
        try
        {
            var required = request.IsPut ? AccessLevel.Write : AccessLevel.Read;
            var isAllowed =
                AccessPolicy.Authorize(_node.Settings.Access.TextClient, required, request.Key) == AccessDecision.Allowed;
            var error = isAllowed
                ? _node.Limits.Validate(request.Key, request.Value.Length)
                : "Clients of the kv739 protocol do not have permission to perform this operation on this key.";
            var result =
                error is not null ? OperationResult.Refused(RefusalCode.BadRequest, error)
                : request.IsPut ? await PutAsync(request, sender)
                : await RunAsync(new PendingCall(new Key(request.Key), Operation.Get, TimeoutMs), sender);
            if (isAllowed ? request.IsPut && _audit.Includes(isAdmin: false) : _audit.Kind != AuditKind.Off)
                Audit(request, reply.From, result);
            var command = request.IsPut ? "kv739.put" : "kv739.get";
            var served = new ServedRequest(
                _node.Settings.Access.Anonymous.Name,
                command,
                request.Key,
                reply.From,
                Stopwatch.GetElapsedTime(start)
            );
            _node.Load.Record(served with { IsFailure = result.Kind != ResultKind.Done });
            if (request.IsPut && result.Kind != ResultKind.Done && sender.MayPredatePause)
                return;
            var hasResult =
                result is { Kind: ResultKind.Done, ValueKnown: true, ValueKind: ValueKind.String }
                && Kv739Request.CanEncodeValue(result.Value);
            byte[] response = hasResult
                ? [.. Encoding.ASCII.GetBytes($"OK [{request.Id}] ["), .. result.Value ?? [], (byte)']']
                : [];
            reply.Send(hasResult && response.Length <= reply.MaxBytes ? response : Encoding.ASCII.GetBytes($"FL [{request.Id}]"));
        }
        finally
        {
            _inFlight.TryRemove((reply.From, request.Id), out _);
        }
    }

    private void Audit(Kv739Request request, IPEndPoint client, in OperationResult result)
    {
        var outcome = result.Kind switch
        {
            ResultKind.Done => AuditWriter.Ran,
            ResultKind.Refused => AuditWriter.WasRefused,
            _ => AuditWriter.MayHaveRun,
        };
        _audit.LogCommand(_node.Settings.Access.Anonymous, client, request.IsPut ? "PUT" : "GET", [request.Key], outcome);
    }

    // A PUT takes several internal requests, because its ID is stored for deduplication first. The request metrics count them as
    // one put, and ignore duplicate PUTs.
    private async Task<OperationResult> PutAsync(Kv739Request request, Sender client)
    {
        var start = Stopwatch.GetTimestamp();
        var (result, isCopy) = await ClaimAndPutAsync(request, client);
        if (!isCopy)
            _node.Report(CompletedRequest.From(OperationKind.Put, result, Stopwatch.GetElapsedTime(start)));
        return result;
    }

    private async Task<(OperationResult Result, bool IsCopy)> ClaimAndPutAsync(Kv739Request request, Sender client)
    {
        var key = new Key(request.Key);
        var (claim, floor, isCopy) = await ClaimAsync(key, request.Id, client);
        if (claim.Kind != ResultKind.Done)
            return (claim, false);
        var id = new RequestId(XxHash3.HashToUInt64(Encoding.ASCII.GetBytes($"kv739 {client.EndPoint}")), request.Id);
        var put = Operation.Put(request.Value, returnsOld: true);
        var write = new PendingCall(key, put, TimeoutMs) { RetryOf = (id, floor), IsInternal = true };
        return (await RunAsync(write, client), isCopy);
    }

    // Finds or stores the claim of a PUT. The floor is valid only if the result is done.
    private async Task<(OperationResult Result, RecordVersion Floor, bool IsCopy)> ClaimAsync(Key key, ulong id, Sender client)
    {
        var (bucketKey, fingerprint) = ClaimBucket.Locate(client.EndPoint, id, key, _node.Configuration.Shards);
        var reading = RunInternalAsync(bucketKey, Operation.Get, client);
        // Deduplication needs a lower bound for the PUT's version, so read the current version from the key's owner. The locally
        // known bound is too low if the shard has had no owner since a restart, which would make the PUT's outcome unknown.
        var peek = await RunInternalAsync(key, TransactionStep.CreatePeek(TransactionStep.AlwaysWaits), client);
        var stored = await reading;
        if (peek.Kind != ResultKind.Done)
            return (peek, default, false);
        for (var attempt = 0; attempt < MaxClaimAttempts; attempt++)
        {
            if (stored.Kind != ResultKind.Done)
                return (stored, default, false);
            var bucket = new ClaimBucket(stored.Value);
            bucket.Expire(peek.OwnerEarliestMs);
            if (bucket.FindFloor(fingerprint) is { } floor)
                return (stored, floor, true);
            bucket.Add(fingerprint, peek.Chosen, peek.OwnerWallMs);
            var update = Operation.FromUpdate(CreateClaim, bucket.Encode(), ClaimBucket.LifetimeMs) with
            {
                ExpiresFromNow = true,
                ExpectedVersion = stored.Value is null ? RecordVersion.None : stored.Version,
            };
            var written = await RunInternalAsync(bucketKey, update, client);
            if (written.Kind != ResultKind.Done || written.Outcome == Outcome.Applied)
                return (written, peek.Chosen, false);
            if (written.Outcome == Outcome.TooLarge)
                break;
            stored = await RunInternalAsync(bucketKey, Operation.Get, client);
        }
        return (
            OperationResult.Refused(RefusalCode.Busy, "The shard receives too many kv739 writes. Retry later."),
            default,
            false
        );
    }

    private Task<OperationResult> RunInternalAsync(Key key, Operation operation, Sender client) =>
        RunAsync(new PendingCall(key, operation, TimeoutMs) { IsInternal = true }, client);

    private Task<OperationResult> RunAsync(PendingCall call, Sender client)
    {
        call.Flow = new Flow(client.EndPoint.Address.ToString()) { Client = client };
        _node.Submit(call);
        return call.Task;
    }

    // The sender of one datagram. It has no connection, so only a later copy of the datagram shows that it still waits.
    private sealed class Sender(IPEndPoint endPoint, FirecloudNode node) : IRemoteClient
    {
        // The time that the node may need after a pause to read the datagrams that have waited in its socket.
        private const int BacklogMs = 500;

        private readonly long _receivedMs = node.Time.MonotonicMs();

        public IPEndPoint EndPoint => endPoint;

        public bool MayPredatePause => _receivedMs <= node.Interruptions.GetPause(node.Time.MonotonicMs())?.EndMs + BacklogMs;

        public bool MayHaveLeft() => MayPredatePause || node.Interruptions.HasWaitedThroughOutage(_receivedMs);
    }
}
