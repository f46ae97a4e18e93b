using Akka.Actor;
using Firecloud.Protocol.Gateways;
using Firecloud.Protocol.Messages;
using Firecloud.Protocol.Model;
using Firecloud.Protocol.Wire;
using Firecloud.Transport.Remoting;

namespace Firecloud.Actors.Node;

/// <summary>The members of one cell in one epoch, from which a <see cref="KeyScan"/> reads pages.</summary>
/// <param name="node">The local node.</param>
/// <param name="configuration">The configuration of the cell, including its roles.</param>
/// <param name="otherCell">The number of the cell, or null for the cell of the local node.</param>
internal sealed class ScanSource(FirecloudNode node, Configuration configuration, int? otherCell = null)
{
    /// <summary>The time for which a member's response is awaited.</summary>
    public static readonly TimeSpan RequestTimeout = TimeSpan.FromSeconds(2);

    private readonly Codec _codec = new(configuration.Members.Count, configuration.Shards) { AllowsForeignBallots = true };
    private ulong _nonce;

    public Configuration Configuration => configuration;

    /// <summary>Obtains the current configuration of a cell.</summary>
    /// <exception cref="KeyScanException">The member that was asked did not respond.</exception>
    public static async Task<ScanSource> OpenAsync(FirecloudNode node, int cell)
    {
        var view = node.Cells;
        if (cell == view.Placement.Cell)
            return new ScanSource(node, node.Configuration);
        var members = view.Responsive.GetValueOrDefault(cell, []);
        if (members.Count == 0)
            throw new KeyScanException(FailureResults.NoResponsiveMember(view.Placement.Map.FindCell(cell)!));
        var member = members[Random.Shared.Next(members.Count)];
        var codec = new Codec(Votes.MaxMembers, node.Configuration.Shards);
        var response = await AskAsync(node.Resolve(member, ActorNames.Clients), new ConfigurationRequest(), codec)
            .ConfigureAwait(false);
        if (
            response is not ConfigurationReply { Placement: { } placement } reply
            || placement.Cell != cell
            || !placement.Map.IsOfSameCluster(view.Placement.Map)
        )
            throw Refuse(RefusalCode.TimedOut, $"{member} did not report the members of the cell. It is safe to try again.");
        var listed = placement.Map.FindCell(cell)!.Configuration;
        var current = new Configuration(listed.Members, listed.Votes, listed.Shards, reply.Epoch);
        return new ScanSource(node, current.WithPlacement(placement), cell);
    }

    /// <summary>Returns the reachable voting members.</summary>
    /// <exception cref="KeyScanException">These members do not form a quorum.</exception>
    public async Task<MemberSet> GetReachableQuorumAsync()
    {
        var members = otherCell is { } cell ? GetResponsiveMembers(cell) : await GetLocalMembersAsync().ConfigureAwait(false);
        var votes = configuration.Votes;
        members &= votes.AllMembers;
        if (votes.IsQuorum(members))
            return members;
        var reachableVotes = votes.CountVotes(members);
        throw new KeyScanException(
            OperationResult.Refused(
                RefusalCode.NoQuorum,
                $"The scan could read from members with only {reachableVotes} of the {votes.Quorum} required votes. Nothing was changed, and it is safe to try again."
            ) with
            {
                VotesReachable = reachableVotes,
                VotesNeeded = votes.Quorum,
            }
        );
    }

    /// <summary>Returns a member's page in leaf order, or null if the member did not return one in time.</summary>
    public async Task<ScanResponse?> GetPageAsync(int member, ScanPosition after)
    {
        var nonce = Interlocked.Increment(ref _nonce);
        var request = new ScanRequest(configuration.Epoch, nonce, after, WithValues: false, ScanOrder.Leaf);
        if (otherCell is not null)
        {
            var response = await AskAsync(node.Resolve(configuration.Members[member], ActorNames.Scans), request, _codec)
                .ConfigureAwait(false);
            return response is ScanResponse page && page.From == member && page.Nonce == nonce ? page : null;
        }
        try
        {
            return await node.ScanPageAsync(member, request, RequestTimeout).ConfigureAwait(false);
        }
        catch (AskTimeoutException)
        {
            return null;
        }
    }

    private static KeyScanException Refuse(RefusalCode reason, string message) => new(OperationResult.Refused(reason, message));

    // Returns null if the response is late or malformed. The request carries no cluster ID, because every cell has its own.
    private static async Task<object?> AskAsync(IActorRef actor, object request, Codec codec)
    {
        try
        {
            var frame = await actor.Ask<Frame>(new Frame(codec.Encode(request)), RequestTimeout).ConfigureAwait(false);
            return codec.Decode(frame.Bytes.Span);
        }
        catch (Exception e) when (e is AskTimeoutException or MalformedBytesException)
        {
            return null;
        }
    }

    private MemberSet GetResponsiveMembers(int cell)
    {
        var responsive = node.Cells.Responsive.GetValueOrDefault(cell, []);
        return
        [
            .. Enumerable
                .Range(0, configuration.Members.Count)
                .Where(m => responsive.Any(configuration.Members[m].HasSameAddress)),
        ];
    }

    private async Task<MemberSet> GetLocalMembersAsync()
    {
        try
        {
            var status = await node.StatusAsync(RequestTimeout).ConfigureAwait(false);
            return [.. status.Members.Where(m => m.Reachable && m.Voting).Select(m => m.Node)];
        }
        catch (AskTimeoutException)
        {
            throw Refuse(
                RefusalCode.TimedOut,
                $"The node did not report its reachable members within {RequestTimeout.TotalSeconds:0} s. Nothing was changed. Try again."
            );
        }
    }
}
