using Xunit;

namespace Firecloud.Tests;

/// <summary>Marks a test of a feature that exists only on Linux.</summary>
internal sealed class LinuxFactAttribute : FactAttribute
{
    public LinuxFactAttribute() => Skip = OperatingSystem.IsLinux() ? null : "This feature exists only on Linux.";
}
