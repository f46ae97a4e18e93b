using Firecloud.TestSupport.Processes;

namespace Firecloud.Bench.Runner;

/// <summary>An external program that a benchmark requires.</summary>
/// <param name="Product">The name under which reports show the program.</param>
/// <param name="Name">The name or the path of the executable file.</param>
/// <param name="InstallCommand">The command that installs the program.</param>
internal sealed record ExternalProgram(string Product, string Name, string InstallCommand)
{
    public static readonly ExternalProgram Etcd = new("etcd", "etcd", "RUNLEVEL=1 apt-get install etcd-server");
    public static readonly ExternalProgram EtcdClient = new("etcd", "etcdctl", "apt-get install etcd-client");
    public static readonly ExternalProgram Redis = new("Redis", "redis-server", "RUNLEVEL=1 apt-get install redis-server");
    public static readonly ExternalProgram RedisTools = new("Redis", "redis-benchmark", "apt-get install redis-tools");
    public static readonly ExternalProgram Garnet = new("Garnet", "garnet-server", "dotnet tool install --global garnet-server");

    /// <summary>Gets a message with the remedy if the program is missing, or null if it is installed.</summary>
    public string? UnsupportedReason =>
        Command.IsInstalled(Name) ? null : $"{Name} is not installed. To install it, run: {InstallCommand}";
}
