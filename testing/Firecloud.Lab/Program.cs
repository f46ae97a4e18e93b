using Firecloud.Lab;
using Firecloud.Lab.Clients;
using Firecloud.Lab.PowerLoss;

// PowerLossTests starts this program with the interposer preloaded.
if (args is ["power-loss", .. var arguments])
    return await PowerLossProgram.RunAsync(arguments);

// The "hold-lock" argument runs this program as a lock client. Lock scenarios use it to start each client in its own process.
return await (args is ["hold-lock", .. var rest] ? LockHolder.RunAsync(rest) : LabProgram.RunAsync(args));
