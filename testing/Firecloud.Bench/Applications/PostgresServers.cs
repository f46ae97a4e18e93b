using System.Diagnostics;
using Firecloud.Bench.Load;
using Firecloud.Bench.Runner;
using Firecloud.TestSupport.Clusters;
using Firecloud.TestSupport.Processes;
using Npgsql;

namespace Firecloud.Bench.Applications;

/// <summary>Runs a PostgreSQL primary and one synchronous standby, which both sync a commit before it is acknowledged.</summary>
internal sealed class PostgresServers : IAsyncDisposable
{
    private const string User = "postgres";
    private const string Versions = "/usr/lib/postgresql";

    // Debian does not add the server's programs to PATH.
    private static readonly string? Programs = (Directory.Exists(Versions) ? Directory.GetDirectories(Versions) : [])
        .Select(version => Path.Combine(version, "bin"))
        .Where(directory => File.Exists(Path.Combine(directory, "initdb")))
        .Max(StringComparer.Ordinal);

    // The servers may run as another user, which cannot enter the directory of the other stores.
    private readonly WorkDirectory _directory = new();
    private readonly List<ServerProcess> _servers = [];
    private readonly int[] _ports = FreePorts.Tcp(2);

    public static ExternalProgram Server { get; } =
        new(
            "PostgreSQL",
            Path.Combine(Programs ?? $"{Versions}/VERSION/bin", "postgres"),
            "RUNLEVEL=1 apt-get install postgresql"
        );

    public static string? UnsupportedReason => Server.UnsupportedReason;

    public string ConnectionString => $"Host=127.0.0.1;Port={_ports[0]};Username={User}";

    public static async Task<PostgresServers> StartAsync()
    {
        var postgres = new PostgresServers();
        try
        {
            await postgres.StartServersAsync();
            return postgres;
        }
        catch
        {
            await postgres.DisposeAsync();
            throw;
        }
    }

    /// <summary>Returns true if commits wait for the disks of the primary and of one standby.</summary>
    public async Task<bool> IsSynchronousAsync() =>
        await QueryAsync(
            "SELECT count(*) = 1 AND current_setting('synchronous_commit') = 'on' AND current_setting('fsync') = 'on' "
                + "FROM pg_stat_replication WHERE state = 'streaming' AND sync_state = 'sync'"
        )
            is true;

    /// <summary>Runs a statement on the primary, and returns the first value of its result.</summary>
    public async Task<object?> QueryAsync(string sql)
    {
        await using var connection = new NpgsqlConnection(ConnectionString);
        await connection.OpenAsync();
        await using var command = new NpgsqlCommand(sql, connection);
        return await command.ExecuteScalarAsync();
    }

    public async ValueTask DisposeAsync()
    {
        // Unlike SIGKILL, SIGQUIT lets a server stop its child processes and release its shared memory.
        foreach (var server in _servers.Where(server => server.IsRunning))
            await server.SignalAndWaitAsync("QUIT");
        _directory.Dispose();
    }

    // PostgreSQL refuses to run as root.
    private static ProcessStartInfo CreateCommand(string program, params string[] arguments)
    {
        var path = Path.Combine(Programs!, program);
        return Environment.IsPrivilegedProcess
            ? Command.Program("setpriv", ["--reuid", User, "--regid", User, "--clear-groups", path, .. arguments])
            : Command.Program(path, arguments);
    }

    private static async Task RunAsync(ProcessStartInfo command)
    {
        if (await Command.RunAsync(command) is { ExitCode: not 0 } result)
            throw new SetupException($"{command.FileName} {string.Join(' ', command.ArgumentList)} failed with {result}");
    }

    private async Task StartServersAsync()
    {
        var (primary, standby) = (Path.Combine(_directory.Path, "primary"), Path.Combine(_directory.Path, "standby"));
        if (Environment.IsPrivilegedProcess)
            await RunAsync(Command.Program("chown", User, _directory.Path));
        await RunAsync(CreateCommand("initdb", "-D", primary, "-U", User, "--auth=trust", "--locale=C", "--encoding=UTF8"));
        Start(primary, _ports[0], "--synchronous_standby_names=*");
        await Readiness.WaitAsync("PostgreSQL", _servers, async () => await QueryAsync("SELECT true") is true);
        var source = $"host=127.0.0.1 port={_ports[0]} user={User}";
        await RunAsync(CreateCommand("pg_basebackup", "-d", source, "-D", standby, "--write-recovery-conf", "--checkpoint=fast"));
        Start(standby, _ports[1]);
        await Readiness.WaitAsync("PostgreSQL's synchronous standby", _servers, IsSynchronousAsync);
    }

    private void Start(string data, int port, params string[] settings) =>
        _servers.Add(
            ServerProcess.Start(
                CreateCommand("postgres", ["-D", data, "-k", data, "-h", "127.0.0.1", "-p", $"{port}", .. settings])
            )
        );
}
