using Akka.Actor;
using Firecloud.Protocol;
using Firecloud.Protocol.Wire;
using Firecloud.Transport;

namespace Firecloud.Client;

/// <summary>Questions and orders to one node: everything that is no operation on a key.</summary>
internal sealed class NodeCalls(IStore store, FirecloudClientOptions options)
{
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

    /// <summary>Gives a node an operator's order.</summary>
    public Task<AdminReply> OrderAsync(string node, AdminOrder order, TimeSpan timeout) =>
        OrderAsync(node, new AdminRequest(order), timeout);

    /// <summary>Gives the cluster an order about its members, at one node.</summary>
    public Task<AdminReply> OrderAsync(string node, MemberRequest order, TimeSpan timeout) =>
        OrderAsync(node, (object)order, timeout);

    private async Task<AdminReply> OrderAsync(string node, object order, TimeSpan timeout) =>
        await AskAsync(node, "master", order, timeout).ConfigureAwait(false) is AdminReply reply
            ? reply
            : throw new FirecloudException($"{node} does not know this order; is it of another version?");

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
            var needsSecret = options.Secret is not null && message is AdminRequest or MemberRequest or ScanQuestion;
            var what = message is ScanQuestion ? "Backups" : "Orders";
            throw new FirecloudException(
                $"{node} did not answer within {timeout.TotalMilliseconds:0} ms."
                    + (needsSecret ? $" {what} need the members' secret." : ""),
                e
            );
        }
    }
}
