using System.Net.Sockets;
using Firecloud.TestSupport.Clusters;
using Firecloud.TestSupport.Processes;
using Xunit;

namespace Firecloud.IntegrationTests.Processes;

/// <summary>Tests a node that executes itself again to configure glibc's allocator.</summary>
[Trait("Category", "Extended")]
public sealed class NativeAllocatorTests : IDisposable
{
    private readonly string _directory = Directory.CreateTempSubdirectory("firecloud-").FullName;

    public void Dispose() => Directory.Delete(_directory, recursive: true);

    // The stale socket can belong to another user, so an attempt to delete it can fail.
    [Fact]
    public async Task Node_replaces_its_diagnostics_socket_but_keeps_one_left_by_an_earlier_process_with_the_same_PID()
    {
        var script = """touch "$TMPDIR/dotnet-diagnostic-$$-1-socket"; exec dotnet "$@" """;
        var address = $"127.0.0.1:{FreePorts.Udp(1)[0]}";
        var command = Command.Program("sh", "-c", script, "sh", Command.HostDll, "serve", "--memory", "0", address);
        command.Environment["TMPDIR"] = _directory;
        command.Environment["MALLOC_ARENA_MAX"] = null;

        await using var node = ServerProcess.Start(command);
        await Polling.UntilAsync(() => node.Log.Contains(address, StringComparison.Ordinal), () => node.LogTail);

        var stale = Path.Combine(_directory, $"dotnet-diagnostic-{node.Id}-1-socket");
        Assert.True(File.Exists(stale));
        var own = Assert.Single(Directory.GetFiles(_directory, "dotnet-diagnostic-*"), path => path != stale);
        using var socket = new Socket(AddressFamily.Unix, SocketType.Stream, ProtocolType.Unspecified);
        await socket.ConnectAsync(new UnixDomainSocketEndPoint(own));
    }
}
