// Each test run reserves a slot, which is a set of network namespaces, interface names and addresses. The reservation is a file
// lock, which the operating system releases when the process exits.
// A process that acquires a slot first removes anything that the slot's previous user left behind.
using System.ComponentModel;
using System.Diagnostics;
using System.Globalization;
using System.Runtime.InteropServices;
using Firecloud.TestSupport.Processes;

namespace Firecloud.TestSupport.Network;

/// <summary>
/// A reserved set of namespace names, interface names, a subnet and a directory, which lets several test runs share one machine.
/// </summary>
internal sealed class LabSlot : IAsyncDisposable
{
    private const int Slots = 200;

    // The whole machine shares the namespace names, so the location of their locks must not depend on TMPDIR. A run that missed
    // the lock of another run would remove its namespaces as leftovers.
    private const string LockDirectory = "/run/firecloud-lab";

    private readonly FileStream _lock;

    private LabSlot(int number, FileStream lockFile)
    {
        (Number, _lock) = (number, lockFile);
        WorkDirectory = Path.Combine(Path.GetTempPath(), "firecloud-lab", Text(number));
    }

    /// <summary>Gets the reason why this process cannot create network namespaces, or null if none is known.</summary>
    public static string? UnsupportedReason =>
        !OperatingSystem.IsLinux() ? "Network namespaces require Linux."
        : !Environment.IsPrivilegedProcess ? "Network namespaces require root privileges."
        : !Command.IsInstalled("ip") ? "ip is not installed (package iproute2)."
        : null;

    public int Number { get; }

    /// <summary>Gets the directory for the temporary files of the run.</summary>
    public string WorkDirectory { get; }

    public string Bridge => $"fclab{Number}";

    /// <summary>Gets the address of this process on the bridge.</summary>
    public string HostAddress => Address(253);

    public string Namespace(int member) => $"fclab{Number}-{member}";

    /// <summary>Returns the name of the host-side interface of a node's veth pair.</summary>
    public string Link(int member) => $"fclab{Number}v{member}";

    public string Address(int member) => $"10.213.{Number}.{member + 1}";

    /// <summary>Reserves the first unused set of network resources, and cleans up after earlier runs that crashed.</summary>
    /// <exception cref="InvalidOperationException">The maximum number of concurrent test runs is reached.</exception>
    public static async Task<LabSlot> AcquireAsync()
    {
        Directory.CreateDirectory(LockDirectory);
        LabSlot? acquired = null;
        for (var number = 0; number < Slots; number++)
        {
            var path = Path.Combine(LockDirectory, $"{Text(number)}.lock");
            if (acquired is not null && !File.Exists(path))
                continue;
            if (TryOpen(path) is not { } lockFile)
                continue;
            var slot = new LabSlot(number, lockFile);
            await slot.CleanAsync();
            if (acquired is null)
                acquired = slot;
            else
                slot.Release();
        }
        return acquired
            ?? throw new InvalidOperationException(
                $"The limit of {Slots} concurrent test runs is reached (see {LockDirectory}). Wait for a run to finish."
            );
    }

    /// <summary>Removes the resources left behind by runs that crashed or were killed.</summary>
    public static async Task CleanAllAsync() => await (await AcquireAsync()).DisposeAsync();

    /// <summary>Runs a command that configures the network.</summary>
    /// <exception cref="InvalidOperationException">The command failed. The message contains its error output.</exception>
    public static async Task ConfigureAsync(ProcessStartInfo command, string input = "")
    {
        var finished = await Command.RunAsync(command, input);
        if (finished.ExitCode != 0)
            throw new InvalidOperationException($"Failed to configure the test network: {finished.Errors.Trim()}");
    }

    /// <summary>
    /// Creates the directory, the bridge and one network namespace per member, which is connected to the bridge.
    /// </summary>
    /// <exception cref="InvalidOperationException">A network command failed.</exception>
    public async Task CreateNetworkAsync(int members)
    {
        var bridge = $"link add {Bridge} type bridge\naddr add {HostAddress}/24 dev {Bridge}\nlink set {Bridge} up\n";
        await ConfigureAsync(Command.Program("ip", "-batch", "-"), bridge);
        for (var i = 0; i < members; i++)
            await AddMachineAsync(i);
        Directory.CreateDirectory(WorkDirectory);
    }

    /// <summary>Creates a network namespace, and connects it to the bridge.</summary>
    /// <exception cref="InvalidOperationException">A network command failed.</exception>
    public async Task AddMachineAsync(int machine)
    {
        await ConfigureAsync(Command.Program("ip", "netns", "add", Namespace(machine)));
        var link = Link(machine);
        var outer = $"link add {link} type veth peer name eth0 netns {Namespace(machine)}\nlink set {link} master {Bridge} up\n";
        await ConfigureAsync(Command.Program("ip", "-batch", "-"), outer);
        var inner = $"addr add {Address(machine)}/24 dev eth0\nlink set eth0 up\nlink set lo up\n";
        await ConfigureAsync(InNamespace(machine, "ip", "-batch", "-"), inner);
    }

    /// <summary>Returns the start information for running a program in a member's network namespace.</summary>
    public ProcessStartInfo InNamespace(int member, string program, params string[] arguments) =>
        Command.Program("ip", ["netns", "exec", Namespace(member), program, .. arguments]);

    /// <summary>
    /// Runs a function on a temporary thread inside a member's network namespace. Any socket or device that it opens stays in
    /// that namespace. The caller resumes on the thread pool, outside the namespace.
    /// </summary>
    public Task<T> InNamespaceAsync<T>(int member, Func<T> open) =>
        Task
            .Factory.StartNew(
                () =>
                {
                    using var file = File.OpenHandle($"/var/run/netns/{Namespace(member)}");
                    return SetNamespace((int)file.DangerousGetHandle(), 0) == 0 ? open() : throw new Win32Exception();
                },
                CancellationToken.None,
                TaskCreationOptions.LongRunning,
                TaskScheduler.Default
            )
            .ContinueWith(opened => opened.GetAwaiter().GetResult(), TaskScheduler.Default);

    public async ValueTask DisposeAsync()
    {
        await CleanAsync();
        Release();
    }

    [DllImport("libc", EntryPoint = "setns", SetLastError = true)]
    private static extern int SetNamespace(int handle, int type);

    private static string Text(int number) => number.ToString(CultureInfo.InvariantCulture);

    private static FileStream? TryOpen(string path)
    {
        try
        {
            return new FileStream(path, FileMode.OpenOrCreate, FileAccess.ReadWrite, FileShare.None);
        }
        catch (IOException)
        {
            return null;
        }
    }

    /// <summary>
    /// Releases the reservation without cleaning up. The lock file is kept, because deleting it would allow a race in which two
    /// processes lock different files at the same path.
    /// </summary>
    internal void Release() => _lock.Dispose();

    private async Task CleanAsync()
    {
        foreach (var name in await ListNamespacesAsync())
        {
            var pids = (await Command.RunAsync(Command.Program("ip", "netns", "pids", name))).Output.Split(
                '\n',
                StringSplitOptions.RemoveEmptyEntries
            );
            if (pids.Length > 0)
                await Command.RunAsync(Command.Kill(["-KILL", .. pids]));
            await Command.RunAsync(Command.Program("ip", "netns", "delete", name));
        }
        // Delete the host side of each veth pair, which removes both ends immediately. Otherwise, the kernel would remove them
        // asynchronously after the namespace is deleted.
        foreach (var link in Directory.GetDirectories("/sys/class/net", $"{Bridge}v*"))
            await Command.RunAsync(Command.Program("ip", "link", "delete", Path.GetFileName(link)));
        if (Directory.Exists($"/sys/class/net/{Bridge}"))
            await Command.RunAsync(Command.Program("ip", "link", "delete", Bridge));
        foreach (
            var mount in File.ReadLines("/proc/mounts")
                .Select(l => l.Split(' ')[1])
                .Where(m => m.StartsWith(WorkDirectory + "/", StringComparison.Ordinal))
                .ToList()
        )
        {
            await Command.RunAsync(Command.Program("umount", "-l", mount));
        }
        if (Directory.Exists(WorkDirectory))
            Directory.Delete(WorkDirectory, recursive: true);
    }

    private async Task<List<string>> ListNamespacesAsync()
    {
        var names = (await Command.RunAsync(Command.Program("ip", "netns", "list"))).Output.Split(
            '\n',
            StringSplitOptions.RemoveEmptyEntries
        );
        return [.. names.Select(n => n.Split(' ')[0]).Where(n => n.StartsWith($"{Bridge}-", StringComparison.Ordinal))];
    }
}
