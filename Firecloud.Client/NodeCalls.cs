using Akka.Actor;
using Firecloud.Protocol;
using Firecloud.Protocol.Wire;
using Firecloud.Transport;

namespace Firecloud.Client;

/// <summary>Questions and orders to one node: everything that is no operation on a key.</summary>
internal sealed class NodeCalls(IStore store, FirecloudClientOptions options)
{
    private const string AdminActor = "master";

    // Of whatever cluster: checks ranges against the largest that there may be.
    private static readonly Codec AnyCluster = new(Votes.MaxMembers, 65536);

    /// <summary>The current members as host:port, healthy ones first. Until a node has responded, these are the seeds.</summary>
    public IReadOnlyList<string> Contacts => store.Membership.Nodes;

    /// <summary>host:port of the node that <see cref="AnyNode"/> asks first, so that watches meet there; any thread.</summary>
    public string? Preferred { get; set; }

    /// <summary>Waits until the client has learned the members, and returns them.</summary>
    /// <exception cref="FirecloudException">No seed responded in time.</exception>
    public async Task<Membership> MembershipAsync(TimeSpan timeout, CancellationToken cancellationToken)
    {
        await store.ConnectedAsync(timeout, cancellationToken).ConfigureAwait(false);
        return store.Membership;
    }

    /// <summary>Writes an error to <see cref="FirecloudClientOptions.Log"/>, or else to standard error.</summary>
    public void Log(string message, Exception? cause = null)
    {
        if (options.Log is { } log)
            log(message, cause);
        else
            Console.Error.WriteLine($"Firecloud: {message}");
    }

    /// <inheritdoc cref="FirecloudClient.StatusAsync"/>
    public async Task<NodeStatus> StatusAsync(string node, TimeSpan timeout) =>
        await AskAsync(node, ActorNames.Clients, new StatusRequest(), timeout).ConfigureAwait(false) is StatusReply reply
            ? NodeStatus.FromJson(reply.Json)!
            : throw new FirecloudException($"{node} gave no status; is it of another version?");

    /// <summary>Sends an admin command to a node.</summary>
    public Task<AdminReply> OrderAsync(string node, AdminOrder order, TimeSpan timeout, CancellationToken stop = default) =>
        SendCommandAsync(node, new AdminRequest(order), timeout, stop);

    /// <summary>Sends a membership command to a node.</summary>
    public Task<AdminReply> OrderAsync(string node, MemberRequest order, TimeSpan timeout, CancellationToken stop = default) =>
        SendCommandAsync(node, order, timeout, stop);

    /// <returns>The reply to a command that was done or refused.</returns>
    /// <exception cref="FirecloudException">The command was not sent, or its outcome is unknown; see
    /// <see cref="FirecloudException.MayHaveHappened"/>.</exception>
    /// <exception cref="OperationCanceledException">The call was cancelled before the command was sent.</exception>
    private async Task<AdminReply> SendCommandAsync(string node, object command, TimeSpan timeout, CancellationToken stop)
    {
        // Send a read-only request first to detect a dead node or a missing permission. After the command is sent, neither can be
        // distinguished from a lost response.
        await AskAsync(node, AdminActor, new ConfigurationRequest(), timeout, stop).ConfigureAwait(false);
        var changesState = command is not MemberRequest { IsDryRun: true };
        object response;
        try
        {
            response = await AskAsync(node, AdminActor, command, timeout, stop).ConfigureAwait(false);
        }
        catch (Exception e) when (changesState && e is FirecloudException or OperationCanceledException)
        {
            throw new FirecloudException(
                $"The command was sent to {node}, but no reply arrived. It may have taken effect; see firecloud status.",
                mayHaveHappened: true
            );
        }
        return response switch
        {
            AdminReply { IsUnknown: true } unknown => throw new FirecloudException(unknown.Message, mayHaveHappened: true),
            AdminReply reply => reply,
            _ => throw new FirecloudException($"{node} sent an unexpected reply; check its version.", changesState),
        };
    }

    /// <summary>Asks an actor of a node.</summary>
    /// <exception cref="FirecloudException">No answer came in time, or it is none.</exception>
    public async Task<object> AskAsync(
        string node,
        string actor,
        object message,
        TimeSpan timeout,
        CancellationToken cancellationToken = default
    )
    {
        var frame = await AskFrameAsync(node, actor, message, timeout, cancellationToken).ConfigureAwait(false);
        try
        {
            return AnyCluster.Decode(frame.Bytes.Span);
        }
        catch (MalformedBytesException e)
        {
            throw new FirecloudException($"{node} gave an answer that can't be read; is it of another version? {e.Message}", e);
        }
    }

    /// <summary>Asks an actor of a node; the answer as it came.</summary>
    /// <exception cref="FirecloudException">No answer came in time.</exception>
    public async Task<Frame> AskFrameAsync(
        string node,
        string actor,
        object message,
        TimeSpan timeout,
        CancellationToken cancellationToken = default
    )
    {
        var address = ClientSystem.Addresses([node])[0];
        try
        {
            var system = await store.Started.WaitAsync(timeout, cancellationToken).ConfigureAwait(false);
            var path = $"akka.udp://{options.NodeSystemName}@{address}/user/{ActorNames.Node}/{actor}";
            var target = ((ExtendedActorSystem)system).Provider.ResolveActorRef(path);
            return await target
                .Ask<Frame>(new Frame(AnyCluster.Encode(message)), timeout, cancellationToken)
                .ConfigureAwait(false);
        }
        catch (Exception e) when (e is AskTimeoutException or TimeoutException)
        {
            var needsSecret = options.Secret is not null && (actor == AdminActor || message is ScanQuestion);
            var what = message is ScanQuestion ? "Backups" : "Orders";
            throw new FirecloudException(
                $"{node} did not answer within {timeout.TotalMilliseconds:0} ms."
                    + (needsSecret ? $" {what} need the members' secret." : ""),
                e
            );
        }
    }
}
