using System.Collections.Concurrent;
using Firecloud.Server.Resp.Execution;

namespace Firecloud.Server.Resp.Connections;

/// <summary>The open connections of all Redis listeners. The class is thread-safe.</summary>
internal sealed class ClientTable : IClientTable
{
    private readonly ConcurrentDictionary<long, RespConnection> _connections = new();

    public int Count => _connections.Count;

    /// <inheritdoc cref="IClientTable.Connections"/>
    public IEnumerable<RespConnection> Connections => _connections.Select(pair => pair.Value);

    /// <inheritdoc cref="IClientTable.Active"/>
    public IEnumerable<RespConnection> Active => _connections.Values.Where(c => !c.IsAborted).OrderBy(c => c.Session.Id);

    IEnumerable<IClientContext> IClientTable.Connections => Connections;

    IEnumerable<IClientContext> IClientTable.Active => Active;

    public void Add(RespConnection connection) => _connections[connection.Session.Id] = connection;

    public void Remove(RespConnection connection) => _connections.TryRemove(connection.Session.Id, out _);
}
