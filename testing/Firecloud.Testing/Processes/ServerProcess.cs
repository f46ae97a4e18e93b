using System.Collections.Concurrent;
using System.Diagnostics;
using System.Globalization;
using System.Runtime.InteropServices;
using System.Text;
using CliWrap;

namespace Firecloud.Testing;

/// <summary>A server as a process of its own. All that run are killed by their ids when this process ends by itself.</summary>
internal sealed class ServerProcess : IAsyncDisposable
{
    private const int MostLines = 100_000;
    private const int LastLines = 30;
    private const double TicksPerSecond = 100; // USER_HZ, the same on all Linux machines

    private static readonly TimeSpan ExitTimeout = TimeSpan.FromMinutes(1);
    private static readonly ConcurrentDictionary<ServerProcess, bool> Running = [];
    private static readonly List<PosixSignalRegistration> Signals = [];

    static ServerProcess() => AppDomain.CurrentDomain.ProcessExit += (_, _) => End();

    private readonly Queue<string> _lines = [];
    private Process? _process;

    private ServerProcess(ProcessStartInfo info)
    {
        var log = PipeTarget.ToDelegate(Keep, Encoding.UTF8);
        var execution = Command.Execute(info, PipeSource.Null, log, log, process => _process = process);
        Id = execution.ProcessId;
        Exited = execution.Task;
        Running.TryAdd(this, true);
        _ = Exited.ContinueWith(exited => Running.TryRemove(this, out _), TaskScheduler.Default);
    }

    /// <summary>Occurs when the current process exits, before the servers are killed and the work folders are deleted.</summary>
    public static event Action? CleaningUp;

    public int Id { get; }

    /// <summary>Completes when the process has exited and <see cref="Log"/> contains its last line.</summary>
    public Task<CommandResult> Exited { get; }

    public bool IsRunning => !Exited.IsCompleted;

    /// <summary>What it printed so far, the last 100,000 lines of it.</summary>
    public string Log
    {
        get
        {
            lock (_lines)
                return string.Join('\n', _lines);
        }
    }

    /// <summary>The last lines that it printed.</summary>
    public string LastWords
    {
        get
        {
            lock (_lines)
                return string.Join('\n', _lines.TakeLast(LastLines));
        }
    }

    /// <summary>User and system time of all its threads so far, seconds, in steps of 10 ms.</summary>
    public double CpuSeconds
    {
        get
        {
            var stat = File.ReadAllText($"/proc/{Id}/stat");
            var fields = stat[(stat.LastIndexOf(')') + 2)..].Split(' '); // the name before it may hold anything
            return (Number(fields[11]) + Number(fields[12])) / TicksPerSecond;
        }
    }

    /// <summary>Memory of its own and shared that it has in RAM, bytes.</summary>
    public long ResidentBytes
    {
        get
        {
            var line = File.ReadLines($"/proc/{Id}/status").First(l => l.StartsWith("VmRSS:", StringComparison.Ordinal));
            return 1024 * Number(line.Split(' ', StringSplitOptions.RemoveEmptyEntries)[1]);
        }
    }

    /// <summary>Starts Firecloud.Host with these arguments.</summary>
    public static ServerProcess StartHost(params string[] arguments) => Start(Command.Host(arguments));

    /// <summary>Starts a program.</summary>
    /// <param name="info">As <see cref="Command.Program"/> makes it.</param>
    /// <exception cref="SetupException">It is not installed.</exception>
    public static ServerProcess Start(ProcessStartInfo info) => new(info);

    /// <summary>From now on SIGINT, SIGTERM and SIGHUP end this process by its exit, so that the servers end with it.</summary>
    public static void EndAllAtSignals()
    {
        foreach (var signal in (PosixSignal[])[PosixSignal.SIGINT, PosixSignal.SIGTERM, PosixSignal.SIGHUP])
        {
            Signals.Add(PosixSignalRegistration.Create(signal, context =>
                {
                    context.Cancel = true;
                    Environment.Exit(130);
                }));
        }
    }

    /// <summary>Stops all threads of some servers where they are (SIGSTOP), or lets them go on (SIGCONT).</summary>
    public static async Task PauseAsync(IReadOnlyCollection<ServerProcess> servers, bool pause)
    {
        if (servers.Count == 0)
            return;
        string[] ids = [.. servers.Select(s => s.Id.ToString(CultureInfo.InvariantCulture))];
        await Command.RunAsync(Command.Program("kill", [pause ? "-STOP" : "-CONT", .. ids]));
    }

    /// <summary>As kill -9.</summary>
    public async Task KillAsync()
    {
        Kill();
        await EndedAsync();
    }

    /// <summary>Waits until it has ended by itself.</summary>
    /// <exception cref="TimeoutException">It goes on for a minute.</exception>
    public Task EndedAsync() => Exited.WaitAsync(ExitTimeout);

    /// <summary>SIGTERM.</summary>
    /// <returns>A task with the exit code, and the time it took to end.</returns>
    public Task<(int ExitCode, TimeSpan Took)> TerminateAsync() => EndAsync("TERM");

    /// <summary>Sends a signal, named without SIG, and waits for the end.</summary>
    public async Task<(int ExitCode, TimeSpan Took)> EndAsync(string signal)
    {
        var clock = Stopwatch.StartNew();
        await Command.RunAsync(Command.Program("kill", $"-{signal}", Id.ToString(CultureInfo.InvariantCulture)));
        var result = await Exited.WaitAsync(ExitTimeout);
        return (result.ExitCode, clock.Elapsed);
    }

    public async ValueTask DisposeAsync() => await KillAsync();

    // CliWrap's cancellation scans the process table for children first, which is too slow to crash several nodes together.
    private void Kill()
    {
        try
        {
            if (IsRunning)
                _process!.Kill();
        }
        catch (InvalidOperationException)
        {
            // It has just ended.
        }
    }

    private static void End()
    {
        CleaningUp?.Invoke();
        var servers = Running.Keys;
        foreach (var server in servers)
            server.Kill();
        Task.WaitAll([.. servers.Select(server => server.Exited)], TimeSpan.FromSeconds(10));
        WorkFolder.RemoveAll();
    }

    private static long Number(string text) => long.Parse(text, CultureInfo.InvariantCulture);

    private void Keep(string line)
    {
        lock (_lines)
        {
            if (_lines.Count == MostLines)
                _lines.Dequeue();
            _lines.Enqueue(line);
        }
    }
}
