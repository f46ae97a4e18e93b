using Firecloud.Lab;

// The lab starts this program again with "hold-lock", so that it can pause and kill a process that holds a lock.
return await (args is ["hold-lock", .. var rest] ? LockHolder.RunAsync(rest) : LabProgram.RunAsync(args));
