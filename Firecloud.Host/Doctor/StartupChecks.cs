using System.Net.Sockets;
using Akka.Configuration;
using Firecloud.Actors.Node;
using Firecloud.Actors.Settings;
using Firecloud.Actors.Spare;
using Firecloud.Common.Runtime;
using Firecloud.Host.Startup;
using Firecloud.Server.Access;
using Firecloud.Server.Resp.Connections;
using Firecloud.Storage;
using Firecloud.Transport;
using Firecloud.Transport.Settings;
using Microsoft.AspNetCore.Server.Kestrel.Transport.Sockets;

namespace Firecloud.Host.Doctor;

/// <summary>
/// Runs the startup steps that can fail, using the same code as a real start. The checks contact no member, serve no client and
/// leave the data directory unchanged. Add a check here for each new step of <see cref="NodeService"/> that can fail.
/// </summary>
internal static class StartupChecks
{
    private const string Remedy = "Fix this problem before you start the node.";

    // The temporary ActorSystem that the checks create has no peers and uses an ephemeral port, so that it cannot disturb a
    // running node.
    private static readonly Config IsolatedConfig = ConfigurationFactory.ParseString(
        $$"""{{UdpSettings.Section}} { hostname = "127.0.0.1", port = 0, members = [] }"""
    );

    /// <summary>Checks the memory limit, Akka's settings, the TLS files and the TCP listeners.</summary>
    public static async Task<List<Finding>> FindAsync(Config config, NodeSettings settings, bool isRunning)
    {
        var findings = new List<Finding>();
        var sockets = new List<Socket>();
        if (MinimumMemoryCheck.Validate(MemoryPlan.AvailableBytes) is { } memoryError)
            findings.Add(new Finding($"{settings.Address}", memoryError, Remedy));
        await CheckAsync("Failed to start the actor system: ", () =>
            AkkaOverUdp.CreateSystem("firecloud", IsolatedConfig.WithFallback(config)).Terminate()
        );
        if (settings.Http is not null || settings.Resp.Listen is not null)
        {
            await CheckAsync("", () =>
            {
                var tls = ServerTls.Load(settings.Security)?.Status;
                findings.AddRange(TlsChecks.FindExpiring($"{settings.Address}", tls, TlsFiles.Now.ToUnixTimeMilliseconds()));
                return Task.CompletedTask;
            });
        }
        if (settings.Http is { } http)
            await CheckAsync($"Cannot listen on TCP address {http} (firecloud.http.listen): ", () => ListenAsync(http));
        if (settings.Resp.Listen is { } resp)
        {
            await CheckAsync($"Cannot listen on TCP address {resp} (firecloud.resp.listen): ", () => ListenAsync(resp));
            await CheckAsync("", () => Task.FromResult(ClientAdmission.ComputeConnectionLimits(settings.Resp)));
        }
        sockets.ForEach(socket => socket.Dispose());
        return findings;

        // Keep each socket open until all checks have finished, so that two listeners that are configured with the same port
        // conflict here as they would at startup.
        async Task ListenAsync(ListenAddress address)
        {
            sockets.Add(SocketTransportOptions.CreateDefaultBoundListenSocket(await address.ResolveAsync()));
            sockets[^1].Listen();
        }

        async Task CheckAsync(string prefix, Func<Task> step)
        {
            try
            {
                await step();
            }
            catch (SocketException e) when (isRunning && e.SocketErrorCode == SocketError.AddressAlreadyInUse)
            {
                // The port is expected to be in use, because the node that is being checked is already running.
            }
            catch (Exception e)
            {
                findings.Add(new Finding($"{settings.Address}", prefix + StartupErrors.GetRootCause(e).Message, Remedy));
            }
        }
    }

    /// <summary>Checks that the data directory is empty or contains a store that this member can open.</summary>
    public static List<Finding> CheckStore(Config config, NodeSettings settings)
    {
        RocksLibrary.Preload();
        try
        {
            if (settings.Join is null)
                FirecloudNode.InspectStore(settings);
            else if (new SpareDirectory(settings.Storage).Load(isReadOnly: true) is { } assignment)
                FirecloudNode.InspectStore(NodeSettings.From(assignment.ToConfig(settings).WithFallback(config)));
            return [];
        }
        catch (StoreCorruptedException e)
        {
            const string CorruptStoreRemedy =
                "Check the health of the disk. At the next start, the node moves the corrupt data aside and recovers from the other members.";
            return [new Finding($"{settings.Address}", e.Message, CorruptStoreRemedy)];
        }
        catch (Exception e)
        {
            return [new Finding($"{settings.Address}", StartupErrors.GetRootCause(e).Message, Remedy)];
        }
    }
}
