using System.Collections.Concurrent;
using Firecloud.IntegrationTests.Processes;
using Xunit;
using PipeSource = CliWrap.PipeSource;
using PipeTarget = CliWrap.PipeTarget;

namespace Firecloud.IntegrationTests.Native;

/// <summary>Builds lib739kv.so with make and calls the library from C and Python against a cluster of four processes.</summary>
public sealed class NativeTests(SharedCluster shared) : IClassFixture<SharedCluster>, IDisposable
{
    private static readonly string LibraryFolder = Path.Combine(Command.Root, "Firecloud.Client", "Native");
    private static readonly Lazy<Task> Library = new(BuildLibraryAsync);

    private readonly string _folder = Directory.CreateTempSubdirectory("firecloud-native-").FullName;

    public void Dispose() => Directory.Delete(_folder, recursive: true);

    [NativeFact]
    public async Task Every_function_does_what_its_header_says()
    {
        var program = await CompileAsync();
        var cluster = shared.Cluster;
        var run = await Command.RunAsync(Command.Program(program, ["calls", "calls", .. cluster.Addresses]));
        Assert.True(run is { ExitCode: 0, Output: "fine\n" }, $"{run}");

        // The C library and the .NET client access the same keys. If a value violates the C API's restrictions, kv739_get must
        // fail instead of returning a truncated value.
        Assert.Equal("mine", (await cluster.Client.GetAsync("calls both")).Result!.Text);
        var values = new[] { "a\0b", "a[b", new string('v', 2049) };
        for (var i = 0; i < values.Length; i++)
            Assert.True((await cluster.Client.PutAsync($"other {i}", values[i])).IsDone);
        var python = await RunPythonAsync(
            $"""
            {Servers(cluster)}
            value = ctypes.create_string_buffer(b"untouched", 2049)
            for i in range({values.Length}):
                print(kv.kv739_get(b"other %d" % i, value), value.value.decode())
            """
        );
        Assert.Equal(
            (0, string.Concat(Enumerable.Repeat("-1 untouched\n", values.Length))),
            (python.ExitCode, python.Output + python.Errors)
        );

        var sample = await CompileAsync(Path.Combine(Command.Root, "samples", "c", "hello.c"));
        var said = await Command.RunAsync(Command.Program(sample, cluster.Addresses[2]));
        Assert.True(said is { ExitCode: 0, Output: "hello from C\n" }, $"{said}");
    }

    [NativeFact]
    public async Task Eight_threads_put_at_most_once()
    {
        var program = await CompileAsync();
        var cluster = shared.Cluster;
        var run = await Command.RunAsync(Command.Program(program, ["threads", "whole", .. cluster.Addresses]), "go on\n");
        Assert.True(run.ExitCode == 0 && run.Output.EndsWith("fine\n", StringComparison.Ordinal), $"{run}");
    }

    [NativeFact]
    public async Task Eight_threads_put_at_most_once_while_the_master_is_killed()
    {
        var program = await CompileAsync();
        await using var cluster = await ProcessCluster.StartAsync(onDisk: true);
        using var timeout = new CancellationTokenSource(TimeSpan.FromMinutes(3));
        var lines = new ConcurrentQueue<string>();
        var started = new TaskCompletionSource(TaskCreationOptions.RunContinuationsAsynchronously);
        var input = PipeSource.Create(
            async (stream, cancellation) =>
            {
                await started.Task.WaitAsync(cancellation);
                await cluster.Node(0).KillAsync();
                await stream.WriteAsync("killed\n"u8.ToArray(), cancellation);
            }
        );
        var output = PipeTarget.ToDelegate(line =>
        {
            lines.Enqueue(line);
            started.TrySetResult();
        });
        var threads = Command.Program(program, ["threads", "killed", .. cluster.Addresses]);
        var result = await Command.Execute(threads, input, output, PipeTarget.Null, kill: timeout.Token);
        Assert.True(result.ExitCode == 0 && lines.ToArray() is ["running", .., "fine"], string.Join('\n', lines));
        Assert.False(cluster.Node(0).IsRunning);
    }

    [NativeFact]
    public async Task The_example_in_the_documentation_does_what_it_says()
    {
        var document = await File.ReadAllTextAsync(Path.Combine(Command.Root, "docs", "kv739.md"));
        var example = document.Split("```python\n")[1].Split("```")[0];
        var shown = example.Split('\n').SelectMany(l => l.Split("  # prints ").Skip(1)).Select(l => l + "\n");
        await Library.Value;
        var cluster = shared.Cluster;
        for (var i = 0; i < 4; i++)
        {
            Assert.Contains($"127.0.0.1:{8808 + i}", example, StringComparison.Ordinal);
            example = example.Replace($"127.0.0.1:{8808 + i}", cluster.Addresses[i], StringComparison.Ordinal);
        }
        var info = Command.Program("python3", "-");
        info.WorkingDirectory = Command.Root;
        var run = await Command.RunAsync(info, example);
        Assert.True(run.ExitCode == 0, $"{run}");
        Assert.Equal(string.Concat(shown), run.Output);
    }

    [NativeFact]
    public async Task Make_says_what_is_missing()
    {
        // Create a PATH that contains the tools that the Makefile recipe uses, but neither dotnet nor a C compiler.
        var tools = Directory.CreateDirectory(Path.Combine(_folder, "tools")).FullName;
        foreach (var tool in new[] { "sh", "grep" })
            File.CreateSymbolicLink(Path.Combine(tools, tool), $"/bin/{tool}");
        Assert.Contains("The .NET SDK 10 is missing.", (await MakeWithoutAsync(tools)).Errors, StringComparison.Ordinal);

        await File.WriteAllTextAsync(Path.Combine(tools, "dotnet"), "#!/bin/sh\necho '10.0.100 [there]'\n");
        await Command.RunAsync(Command.Program("chmod", "+x", Path.Combine(tools, "dotnet")));
        Assert.Contains("A C compiler is missing", (await MakeWithoutAsync(tools)).Errors, StringComparison.Ordinal);
    }

    private static async Task BuildLibraryAsync()
    {
        var made = await DotnetSdk.RunAsync(Command.Program("make", "-C", LibraryFolder));
        Assert.True(made.ExitCode == 0 && File.Exists(Path.Combine(LibraryFolder, "lib739kv.so")), $"{made}");
    }

    private static Task<Finished> MakeWithoutAsync(string path)
    {
        var info = Command.Program("/usr/bin/make", "-C", LibraryFolder, "-B", "lib739kv.so");
        info.Environment["PATH"] = path;
        return Command.RunAsync(info);
    }

    private static string Servers(ProcessCluster cluster) =>
        $"""
            import ctypes
            kv = ctypes.CDLL("{LibraryFolder}/lib739kv.so")
            servers = (ctypes.c_char_p * 5)({string.Join(", ", cluster.Addresses.Select(a => $"b\"{a}\""))}, None)
            assert kv.kv739_init(servers) == 0
            """;

    private static Task<Finished> RunPythonAsync(string text) => Command.RunAsync(Command.Program("python3", "-"), text);

    private async Task<string> CompileAsync(string? source = null)
    {
        await Library.Value;
        var program = Path.Combine(_folder, "kv739_test");
        source ??= Path.Combine(AppContext.BaseDirectory, "Native", "kv739_test.c");
        var compiled = await Command.RunAsync(
            Command.Program(
                "gcc",
                "-Wall",
                "-Wextra",
                "-Werror",
                "-pthread",
                "-O1",
                "-o",
                program,
                source,
                $"-I{LibraryFolder}",
                $"-L{LibraryFolder}",
                "-l739kv",
                $"-Wl,-rpath,{LibraryFolder}"
            )
        );
        Assert.True(compiled.ExitCode == 0, $"{compiled}");
        return program;
    }
}
