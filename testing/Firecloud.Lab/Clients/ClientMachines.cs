using Firecloud.Lab.Network;
using Firecloud.Lab.Stores;
using Firecloud.TestSupport.Clusters;
using Firecloud.TestSupport.Processes;

namespace Firecloud.Lab.Clients;

/// <summary>Additional machines on the bridge, each of which runs a .NET client that watches a key.</summary>
internal sealed class ClientMachines : IAsyncDisposable
{
    private const string Key = "client-machines";
    private const string Value = "watched";

    private readonly LabNetwork _network;
    private readonly Dictionary<int, ServerProcess> _clients = [];

    private ClientMachines(LabNetwork network) => _network = network;

    /// <summary>Adds the machines, and waits until each client has received the value of the key.</summary>
    public static async Task<ClientMachines> StartAsync(FirecloudStore store, int count)
    {
        var machines = new ClientMachines(store.Network);
        await using (var client = await store.ConnectAsync())
            await client.PutAsync(Key, Value);
        var watch = await store.CreateWatchStartInfoAsync(Key);
        for (var machine = store.Members; machine < store.Members + count; machine++)
        {
            await store.Network.Slot.AddMachineAsync(machine);
            var command = store.Network.Slot.InNamespace(machine, watch.FileName, [.. watch.ArgumentList]);
            machines._clients[machine] = ServerProcess.Start(command);
        }
        await Polling.UntilAsync(() => machines._clients.Values.All(each => each.Log.Contains(Value, StringComparison.Ordinal)));
        return machines;
    }

    /// <summary>Takes the machines off the bridge for good, so that the nodes receive no notice of their end.</summary>
    public async Task VanishAsync()
    {
        foreach (var machine in _clients.Keys)
            await _network.DisconnectAsync(machine);
        await DisposeAsync();
    }

    public async ValueTask DisposeAsync()
    {
        foreach (var client in _clients.Values)
            await client.DisposeAsync();
        _clients.Clear();
    }
}
