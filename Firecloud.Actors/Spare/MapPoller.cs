using Akka.Actor;
using Akka.Configuration;
using Akka.Discovery;
using Akka.Event;
using Firecloud.Actors.Control;
using Firecloud.Actors.Settings;
using Firecloud.Common.Addresses;
using Firecloud.Protocol.Messages;
using Firecloud.Protocol.Model;
using Firecloud.Transport;

namespace Firecloud.Actors.Spare;

/// <summary>Fetches the cluster map for a spare, first from its seeds and then from any member.</summary>
internal sealed class MapPoller
{
    private static readonly TimeSpan LookupTimeout = TimeSpan.FromSeconds(3);

    private readonly ActorSystem _system;
    private readonly JoinSettings _settings;
    private readonly NodeQueries _queries;
    private readonly ILoggingAdapter _log;
    private readonly ServiceDiscovery? _discovery;
    private volatile ClusterMap? _map;
    private string? _contact;
    private string? _lastProblem;

    /// <exception cref="ConfigurationException">The discovery method does not exist.</exception>
    public MapPoller(ActorSystem system, JoinSettings settings, NodeQueries queries, ILoggingAdapter log)
    {
        _system = system;
        _settings = settings;
        _queries = queries;
        _log = log;
        try
        {
            _discovery = settings.Discovery.Length == 0 ? null : Discovery.Get(system).LoadServiceDiscovery(settings.Discovery);
        }
        catch (Exception e)
        {
            throw new ConfigurationException(
                $"firecloud.join.discovery = {settings.Discovery}: cannot be loaded. Use dns, config, "
                    + $"or a method that is defined under akka.discovery. Cause: {e.Message}",
                e
            );
        }
    }

    /// <summary>Gets the newest known map, or null if no member has responded yet. The getter is thread-safe.</summary>
    public ClusterMap? Map => _map;

    /// <summary>Merges a map into <see cref="Map"/>. Returns false if the map is missing or belongs to another cluster.</summary>
    public bool Merge(ClusterMap? map)
    {
        if (map is not { ClusterId: not 0 } || _map?.IsOfSameCluster(map) == false)
            return false;
        _map = _map?.Merge(map) ?? map;
        return true;
    }

    /// <summary>Fetches the cluster map from the member that responded last, and falls back to other nodes on failure.</summary>
    /// <param name="mayChangeCluster">
    /// True to fall back to the seed nodes, even if they now belong to another cluster. Only a node without a store may do so.
    /// </param>
    /// <param name="cancellationToken">A token that ends the poll.</param>
    public async Task PollAsync(bool mayChangeCluster, CancellationToken cancellationToken)
    {
        if (await TryContactAsync(_contact, cancellationToken).ConfigureAwait(false))
            return;
        var member = _map
            ?.LiveCells.SelectMany(cell => cell.Members)
            .Shuffle()
            .FirstOrDefault(m => !m.HasSameAddress(_settings.Address));
        if (await TryContactAsync(member?.ToString(), cancellationToken).ConfigureAwait(false) || !mayChangeCluster)
            return;
        var problem = await AskSeedsAsync(cancellationToken).ConfigureAwait(false);
        if (problem is not null && problem != _lastProblem)
            _log.Warning("F266 The spare cannot read the cluster map and keeps trying. {Problem}", problem);
        _lastProblem = problem;
    }

    // Fetches the cluster map from a node, and reuses that node for the next poll if it is ready. The poller also switches nodes
    // at random, because a member without a quorum may serve an outdated map indefinitely.
    private async Task<bool> TryContactAsync(string? node, CancellationToken cancellationToken)
    {
        var reply = node is null ? null : await _queries.GetConfigurationAsync(node, cancellationToken).ConfigureAwait(false);
        var isMerged = Merge(reply?.Placement?.Map);
        _contact = isMerged && reply!.Ready && Random.Shared.Next(30) > 0 ? node : null;
        if (isMerged && _contact is null && reply!.Ready)
            _queries.Disconnect();
        return isMerged;
    }

    // Returns null if a seed has provided a map, and otherwise the reason why none has.
    private async Task<string?> AskSeedsAsync(CancellationToken cancellationToken)
    {
        List<Member> seeds = [.. _settings.Seeds];
        var problem = await DiscoverSeedsAsync(seeds).ConfigureAwait(false);
        // Look up each seed's configured name first, because a node accepts no messages that are addressed to an alias.
        var names = seeds.Select(seed => UdpTransport.DiscoverAsync(_system, seed.Host, seed.Port));
        await foreach (var name in Task.WhenEach(names).WithCancellation(cancellationToken).ConfigureAwait(false))
        {
            if (
                await name.ConfigureAwait(false) is not { } node
                || await _queries.GetConfigurationAsync(node, cancellationToken).ConfigureAwait(false) is not { } reply
            )
                continue;
            var placement = reply.Placement;
            if (placement is null)
            {
                var enabled = await _queries
                    .ExecuteAsync(node, new CellRequest(CellCommand.Enable), cancellationToken)
                    .ConfigureAwait(false);
                placement = enabled?.Committed?.Configuration.Placement;
                if (enabled is not null)
                    problem = $"{node} has refused to create the map: {enabled.Message}";
            }
            if (placement is not { Map.ClusterId: not 0 })
                continue;
            if (!Merge(placement.Map))
                _map = placement.Map;
            _contact = node;
            return null;
        }
        var list = string.Join(", ", seeds.Select(seed => $"{seed}").Order(StringComparer.Ordinal));
        return problem ?? $"No seed responds ({list}). Check the addresses, and that this node has the members' secret.";
    }

    private async Task<string?> DiscoverSeedsAsync(List<Member> seeds)
    {
        if (_discovery is null)
            return null;
        try
        {
            var resolved = await _discovery.Lookup(_settings.Service, LookupTimeout).ConfigureAwait(false);
            seeds.AddRange(
                resolved.Addresses.Select(target => new Member(
                    HostPort.Normalize(target.Host),
                    target.Port ?? _settings.Address.Port
                ))
            );
            return seeds.Count > 0 ? null : $"The service {_settings.Service} (firecloud.join.service) has no addresses.";
        }
        catch (Exception e)
        {
            return $"The lookup of the service {_settings.Service} (firecloud.join.service) has failed: {e.Message}";
        }
    }
}
