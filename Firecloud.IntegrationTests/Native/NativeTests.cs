using System.Collections.Concurrent;
using Firecloud.IntegrationTests.Processes;
using Firecloud.TestSupport.Clusters;
using Firecloud.TestSupport.Processes;
using Xunit;
using PipeSource = CliWrap.PipeSource;
using PipeTarget = CliWrap.PipeTarget;

namespace Firecloud.IntegrationTests.Native;

/// <summary>Builds lib739kv.so with make and calls the library from C and Python against a cluster of four processes.</summary>
[Trait("Category", "Extended")]
public sealed class NativeTests(SharedCluster shared) : IClassFixture<SharedCluster>, IDisposable
{
    private static readonly string LibraryDirectory = Path.Combine(Command.Root, "integrations", "lib739kv");
    private static readonly Lazy<Task> LibraryBuild = new(BuildLibraryAsync);

    private readonly string _directory = Directory.CreateTempSubdirectory("firecloud-native-").FullName;

    public void Dispose() => Directory.Delete(_directory, recursive: true);

    [ConditionalFact(Needs.NativeCompiler, Needs.Python)]
    public async Task C_library_functions_behave_as_documented_in_the_header()
    {
        var program = await CompileAsync();
        var cluster = shared.Cluster;
        var run = await Command.RunAsync(Command.Program(program, ["calls", "calls", .. cluster.Addresses]));
        Assert.True(run is { ExitCode: 0, Output: "fine\n" }, $"{run}");

        // The C library and the .NET client access the same keys. If a value violates the C API's restrictions, kv739_get must
        // fail instead of returning a truncated value.
        Assert.Equal("mine", (await cluster.Client.GetAsync("calls both"))!.Text);
        var values = new[] { "a\0b", "a[b", new string('v', 2049) };
        for (var i = 0; i < values.Length; i++)
            await cluster.Client.PutAsync($"other {i}", values[i]);
        var python = await RunPythonAsync(
            $"""
            {CreatePythonPreamble(cluster)}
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
        var sampleRun = await Command.RunAsync(Command.Program(sample, cluster.Addresses[2]));
        Assert.True(sampleRun is { ExitCode: 0, Output: "hello from C\n" }, $"{sampleRun}");
    }

    [ConditionalFact(Needs.NativeCompiler, Needs.Python)]
    public async Task C_library_applies_concurrent_puts_at_most_once()
    {
        var program = await CompileAsync();
        var cluster = shared.Cluster;
        var run = await Command.RunAsync(Command.Program(program, ["threads", "whole", .. cluster.Addresses]), "go on\n");
        Assert.True(run.ExitCode == 0 && run.Output.EndsWith("fine\n", StringComparison.Ordinal), $"{run}");
    }

    [ConditionalFact(Needs.NativeCompiler, Needs.Python)]
    public async Task C_library_applies_concurrent_puts_at_most_once_when_the_master_is_killed()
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

    [ConditionalFact(Needs.NativeCompiler, Needs.Python)]
    public async Task Documented_Python_example_prints_the_documented_output()
    {
        var document = await File.ReadAllTextAsync(Path.Combine(Command.Root, "docs", "reference", "kv739.md"));
        var example = document.Split("```python\n")[1].Split("```")[0];
        var expectedLines = example.Split('\n').SelectMany(l => l.Split("  # prints ").Skip(1)).Select(l => l + "\n");
        await LibraryBuild.Value;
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
        Assert.Equal(string.Concat(expectedLines), run.Output);
    }

    [ConditionalFact(Needs.NativeCompiler, Needs.Python)]
    public async Task Makefile_reports_a_missing_SDK_or_C_compiler()
    {
        // Create a PATH with only sh and grep, so that make finds neither dotnet nor a C compiler.
        var tools = Directory.CreateDirectory(Path.Combine(_directory, "tools")).FullName;
        foreach (var tool in new[] { "sh", "grep" })
            File.CreateSymbolicLink(Path.Combine(tools, tool), Command.Find(tool)!);
        Assert.Contains("The .NET SDK 11 is missing.", (await RunMakeWithPathAsync(tools)).Errors, StringComparison.Ordinal);

        await File.WriteAllTextAsync(Path.Combine(tools, "dotnet"), "#!/bin/sh\necho '11.0.100 [there]'\n");
        await Command.RunAsync(Command.Program("chmod", "+x", Path.Combine(tools, "dotnet")));
        Assert.Contains("A C compiler is missing", (await RunMakeWithPathAsync(tools)).Errors, StringComparison.Ordinal);
    }

    private static async Task BuildLibraryAsync()
    {
        var build = await DotnetSdk.RunAsync(Command.Program("make", "-C", LibraryDirectory));
        Assert.True(build.ExitCode == 0 && File.Exists(Path.Combine(LibraryDirectory, "lib739kv.so")), $"{build}");
    }

    private static Task<ProcessResult> RunMakeWithPathAsync(string path)
    {
        var info = Command.Program(Command.Find("make")!, "-C", LibraryDirectory, "-B", "lib739kv.so");
        info.Environment["PATH"] = path;
        return Command.RunAsync(info);
    }

    private static string CreatePythonPreamble(ProcessCluster cluster) =>
        $"""
            import ctypes
            kv = ctypes.CDLL("{LibraryDirectory}/lib739kv.so")
            servers = (ctypes.c_char_p * 5)({string.Join(", ", cluster.Addresses.Select(a => $"b\"{a}\""))}, None)
            assert kv.kv739_init(servers) == 0
            """;

    private static Task<ProcessResult> RunPythonAsync(string text) => Command.RunAsync(Command.Program("python3", "-"), text);

    private async Task<string> CompileAsync(string? source = null)
    {
        await LibraryBuild.Value;
        var program = Path.Combine(_directory, "kv739_test");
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
                $"-I{LibraryDirectory}",
                $"-L{LibraryDirectory}",
                "-l739kv",
                $"-Wl,-rpath,{LibraryDirectory}"
            )
        );
        Assert.True(compiled.ExitCode == 0, $"{compiled}");
        return program;
    }
}
